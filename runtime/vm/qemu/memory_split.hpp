// Splits QEMU's migration stream into two files: the guest's RAM, which can be mapped, and the
// rest, which is still a valid migration stream but contains no pages of that RAM.
//
//   "QEVM" 3, machine ─ "ram": block list ─ pages ... pages ─ devices ─ end, device description
//                                             └─ guest RAM pages go to their offsets in the file
//
// Only the sections before the devices are parsed, and only for a stream without compression or
// multiple channels. Anything unexpected in those sections is an error.
#pragma once

#include <cstdint>
#include <tl/expected.hpp>

#include "messages/errc.hpp"

namespace blixard::vm {

/// QEMU's names of the RAM block that a machine starts with.
inline constexpr const char* q35_ram = "pc.ram";
inline constexpr const char* microvm_ram = "microvm.ram";

/// Reads `from` until end of file, blocking. `ram` and `rest` must be empty files; zero pages
/// become holes. At least `reserve_bytes` are left free on their file system. Errors:
/// errc::internal (truncated stream), errc::unsupported, errc::disk_full; those of system_error.
[[nodiscard]] tl::expected<void, error> split_memory(int from, int ram, int rest,
                                                     std::uint64_t reserve_bytes);

}  // namespace blixard::vm
