// Checks whether the data directory has free space. The result appears in /readyz and is reported
// to the cluster, so that no new VM is placed on a node that cannot store its disk.
//
// The log itself can detect a full disk late, because it writes to preallocated space. The two
// thresholds provide hysteresis, so that a nearly full disk does not flap between states.
#pragma once

#include <cstdint>
#include <string>

#include "messages/limits.hpp"

namespace blixard::storage {

enum class free_space : std::uint8_t {
  enough,
  full,
  read_only,  // not writable for a reason other than lack of space
};

inline constexpr std::uint64_t full_below_bytes = 4 * limits::MiB;
inline constexpr std::uint64_t enough_from_bytes = 16 * limits::MiB;

[[nodiscard]] constexpr free_space classify_free_space(std::uint64_t free_bytes,
                                                       free_space before) noexcept {
  const auto wanted = before == free_space::full ? enough_from_bytes : full_below_bytes;
  return free_bytes < wanted ? free_space::full : free_space::enough;
}

/// Returns the current state of the file system. `before` is the previous result.
[[nodiscard]] free_space check_free_space(const std::string& data_dir, free_space before);

}  // namespace blixard::storage
