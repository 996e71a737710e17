// Raises the limit on open file descriptors, and divides the descriptors between the node and its
// clients.
//
// The default soft limit of 1,024 exists for programs that call select(2). Blixard does not, so it
// raises the limit to the hard limit, up to descriptors_max. VM processes get the original limit
// (vm::supervisor_options::open_files). Clients may use half of what remains after the node's own
// needs, so they can never prevent the node from opening a log segment, a VM's sockets or a
// connection to a peer.
#pragma once

#include <cstddef>
#include <cstdint>

namespace blixard {

/// A node has no use for a higher limit.
inline constexpr std::uint64_t descriptors_max = 65'536;
/// Reserved for the log, the event loops, the HTTP endpoint and its connections, and a few peers.
inline constexpr std::uint64_t reserved_descriptors = 128;

/// Returns the current soft limit, or 0 if it cannot be read.
[[nodiscard]] std::uint64_t descriptor_limit() noexcept;
/// Raises the soft limit to the hard limit, but at most to descriptors_max. Returns the resulting
/// limit, which is unchanged if it could not be raised.
std::uint64_t raise_descriptor_limit() noexcept;

/// Returns how many descriptors the guests' DNS queries may use under the given limit, for
/// forwarded queries and for TCP connections that carry long answers. The result is 32 to 512.
[[nodiscard]] std::size_t dns_descriptors_for(std::uint64_t descriptors) noexcept;
/// Returns how many client connections are allowed under the given limit. The result is 16 to
/// limits::connections_max.
[[nodiscard]] std::size_t max_clients_for(std::uint64_t descriptors) noexcept;
/// Returns the descriptor limit that is needed to allow limits::connections_max clients.
[[nodiscard]] std::uint64_t descriptors_for_all_clients() noexcept;

}  // namespace blixard
