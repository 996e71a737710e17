// Keeps a guest with user-mode networking away from the host's loopback interface.
//
// QEMU's user-mode network opens a socket on the host for whatever the guest sends, and turns its
// gateway's address into 127.0.0.1. No option prevents that, short of cutting off the outside too.
// The guest's frames therefore take a detour through the kernel, which drops the unwanted ones:
//
//   NIC ── nic_end ═══ socket pair ═══ network_end, with the filter ── hub ── user-mode network
//
// QEMU holds both ends, and the guest sees the same NIC as without them. The filter has no state,
// so it cannot tell the answer of a published UDP port from any other datagram. While it allows
// such answers, the guest can send UDP to the loopback ports from client_port_min up. An answer
// must fit into one frame. The filter does not restrain a guest that has taken over QEMU.
#pragma once

#include <cstdint>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/guard/shared/record.hpp"

namespace blixard::vm {

/// Linux gives clients the ports from this one up, unless the host is configured otherwise.
inline constexpr std::uint16_t client_port_min = 32768;

struct filtered_link {
  unique_fd nic_end;
  unique_fd network_end;
};

/// Creates the socket pair of one NIC. It allows no UDP answers. Errors: those of system_error.
[[nodiscard]] tl::expected<filtered_link, error> open_filtered_link(const host_aliases& host);

/// Replaces the filter of a link atomically. Errors: those of system_error; the old filter stays.
[[nodiscard]] tl::expected<void, error> set_nic_filter(const unique_fd& network_end,
                                                       const host_aliases& host,
                                                       bool allows_udp_answers);

}  // namespace blixard::vm
