// What a guest says of itself: its memory by QEMU's balloon device, its file systems by its agent.
//
// It is the guest's word, of any size and form. What is taken of it is bounded and fit for a
// terminal. Pure.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

#include "messages/schema/stats.pb.h"

namespace blixard::vm {

struct guest_memory {
  std::uint64_t used_bytes = 0;  // all but what it has free or could free
  std::uint64_t said_at = 0;     // another number for each time that the guest has said it
};
/// Of the balloon's property `guest-stats`. Nothing: the guest has no driver, or says nonsense.
[[nodiscard]] std::optional<guest_memory> guest_memory_in(std::string_view stats);

inline constexpr std::size_t file_systems_max = 16;
inline constexpr std::size_t mount_max_bytes = 64;
/// Of the answer to `guest-get-fsinfo`: those that can fill up, each once; of more, the fullest.
[[nodiscard]] std::vector<pb::GuestFileSystem> file_systems_in(std::string_view info);

}  // namespace blixard::vm
