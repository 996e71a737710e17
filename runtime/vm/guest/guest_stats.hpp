// Parses the statistics that a guest reports: memory use through QEMU's balloon device, and file
// system use and IP addresses through the guest agent.
//
// The input is untrusted and can have any size or form. The results are bounded and safe to print
// on a terminal. Pure.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "messages/schema/stats.pb.h"

namespace blixard::vm {

struct guest_memory {
  std::uint64_t used_bytes = 0;   // total memory minus available memory
  std::uint64_t reported_at = 0;  // changes with each new report from the guest
};
/// Parses the balloon's `guest-stats` property. Returns nullopt if the guest has no driver or the
/// values are invalid.
[[nodiscard]] std::optional<guest_memory> guest_memory_in(std::string_view stats);

inline constexpr std::size_t file_systems_max = 16;
inline constexpr std::size_t mount_max_bytes = 64;
/// Parses the `guest-get-fsinfo` response. Returns each writable file system once, fullest first,
/// up to file_systems_max.
[[nodiscard]] std::vector<pb::GuestFileSystem> file_systems_in(std::string_view info);

inline constexpr std::size_t reported_addresses_max = 8;
/// Parses the `guest-network-get-interfaces` response. Returns the addresses in canonical form,
/// IPv4 first, without loopback and link-local ones. If interfaces with one of the `macs` (as text)
/// have addresses, it returns only those, which leaves out the bridges of containers.
[[nodiscard]] std::vector<std::string> addresses_in(std::string_view interfaces,
                                                    const std::vector<std::string>& macs);

}  // namespace blixard::vm
