// Wrappers for the socket calls that the transport needs. All sockets are non-blocking and
// close-on-exec.
#pragma once

#include <cstdint>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/net/io/address.hpp"

namespace blixard::net {

/// Opens a listening socket. Fails with `not_found` if the host does not have the address, and
/// otherwise with `unavailable`. With `may_be_absent`, the host can get the address later.
[[nodiscard]] tl::expected<unique_fd, error> listen_on(const address& where,
                                                       bool may_be_absent = false);

/// Starts a connect and returns the socket, or errno. The socket becomes writable when the connect
/// succeeds or fails. Small packets, in both directions, also pass a link with a wrong MTU.
[[nodiscard]] tl::expected<unique_fd, int> start_connect(const address& to,
                                                         bool has_small_packets = false);
/// Returns 0 if the connect succeeded, or its errno.
[[nodiscard]] int connect_result(int fd) noexcept;

struct accepted {
  unique_fd fd;
  address remote;
};
/// Accepts one connection, or returns errno (EAGAIN if none is pending).
[[nodiscard]] tl::expected<accepted, int> accept_one(int listener);

[[nodiscard]] address local_endpoint(int fd) noexcept;
/// Returns an invalid address if the socket is not connected.
[[nodiscard]] address remote_endpoint(int fd) noexcept;

/// The kernel's counts of a connection's packets with data.
struct tcp_counts {
  std::uint32_t sent = 0;
  std::uint32_t lost = 0;  // retransmitted, and not reported as duplicates by the receiver
  std::uint32_t unacknowledged = 0;
  std::uint32_t packet_bytes = 0;  // of a full one, with its IP header
};
[[nodiscard]] tcp_counts counts_of(int fd) noexcept;

/// Enables TCP_NODELAY and keep-alive, and limits unsent data in the kernel so that an urgent frame
/// does not wait behind megabytes. The socket fails if sent data stays unacknowledged for
/// `unacked_timeout_ms`.
void tune_stream_socket(int fd, std::uint32_t unacked_timeout_ms) noexcept;
void set_unacked_timeout(int fd, std::uint32_t ms) noexcept;

}  // namespace blixard::net
