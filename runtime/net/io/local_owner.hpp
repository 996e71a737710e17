// Without TLS, a node listens only on loopback and serves only its own user and root. The kernel
// tells which user owns the other end of a connection (NETLINK_SOCK_DIAG), so the owner needs no
// password.
//
// Every program of these two users passes, including a proxy that serves others, and QEMU. Guests
// are kept off the loopback interface separately.
#pragma once

#include <optional>

#include "messages/errc.hpp"

namespace blixard::net {

/// Returns why the other end of the connected TCP socket is refused, or nullopt if this process's
/// user or root holds it open. The other end must have been accepted, if it is a server's.
[[nodiscard]] std::optional<error> check_local_owner(int fd);

/// Returns an error if check_local_owner() could not tell users apart on this listening socket.
[[nodiscard]] std::optional<error> check_owners_are_known(int listener);

}  // namespace blixard::net
