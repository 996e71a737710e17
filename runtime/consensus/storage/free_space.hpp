// Whether the data directory takes more: what /readyz says of it, and what the cluster is told, so
// that no new VM comes to a node that could not keep its disk.
//
// The log notices late: its segments are there before they are needed. Between the two bounds
// nothing changes, so that a disk near its end is not full and not full in turns.
#pragma once

#include <cstdint>
#include <string>

#include "messages/limits.hpp"

namespace blixard::storage {

enum class free_space : std::uint8_t {
  enough,
  full,
  read_only,  // for another reason than a lack of space
};

inline constexpr std::uint64_t full_below_bytes = 4 * limits::MiB;
inline constexpr std::uint64_t enough_from_bytes = 16 * limits::MiB;

[[nodiscard]] constexpr free_space room_with(std::uint64_t free_bytes, free_space before) noexcept {
  const auto wanted = before == free_space::full ? enough_from_bytes : full_below_bytes;
  return free_bytes < wanted ? free_space::full : free_space::enough;
}

/// Of the file system as it is now. `before`: what was said of it the last time.
[[nodiscard]] free_space look_at_room(const std::string& data_dir, free_space before);

}  // namespace blixard::storage
