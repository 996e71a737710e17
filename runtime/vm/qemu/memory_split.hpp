// Parts what QEMU sends when it migrates into the guest's RAM, as a file that can be mapped, and
// the rest, which is still a stream that QEMU loads: one that says nothing of any page of that RAM.
//
//   "QEVM" 3, machine ─ "ram": its blocks ─ pages ... pages ─ devices ─ end, their description
//                                             └─ those of the guest's RAM go to their places
//
// Only what comes before the devices is understood, as a QEMU sends it that neither compresses nor
// uses several channels. Anything else there is an error, never a guess.
#pragma once

#include <cstdint>
#include <tl/expected.hpp>

#include "messages/errc.hpp"

namespace blixard::vm {

/// What QEMU calls the RAM that a machine starts with.
inline constexpr const char* q35_ram = "pc.ram";
inline constexpr const char* microvm_ram = "microvm.ram";

/// Reads `from` to its end, and waits for it. `ram` and `rest` are empty files; pages of zeroes
/// become holes. `reserve_bytes` stay free on their file system.
/// Errors: errc::internal (it is cut short), errc::unsupported, errc::disk_full; as
/// system_error.
[[nodiscard]] tl::expected<void, error> split_memory(int from, int ram, int rest,
                                                     std::uint64_t reserve_bytes);

}  // namespace blixard::vm
