// A VM's link to the network of its node: a tap, made by whoever needs it first, the node or the
// VM's guard, and kept by the kernel until the node removes it. QEMU gets a descriptor of it, and
// needs no privileges of its own. What the link has besides (addresses, routes) is the node's
// (runtime/network).
#pragma once

#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"

namespace blixard::vm {

/// Where QEMU finds the first of its taps; the others follow.
inline constexpr int first_tap_fd = 100;
/// As many as a VM has at most.
inline constexpr int taps_max = 8;

/// "bxt" and the last four bytes of the link's address in hex: bxt0a4d0005 is that of 10.77.0.5.
[[nodiscard]] std::string tap_name(std::string_view mac);

/// Makes the link where there is none: this user's, and nobody else's but root's. One that somebody
/// else has open is waited for, for a moment.
/// Errors: as system_error.
[[nodiscard]] tl::expected<unique_fd, error> open_tap(const std::string& name);
/// The same in another network namespace, of which this is the path; empty: in the thread's own.
[[nodiscard]] tl::expected<unique_fd, error> open_tap(const std::string& name,
                                                      const std::string& space);

/// The same for a link that was made without an owner, as programs of the first release do. False:
/// its VM has it open, so that nobody else can have it either.
bool own_tap(const std::string& name);
/// False: somebody has it open, and it stays.
[[nodiscard]] bool remove_idle_tap(const std::string& name);

}  // namespace blixard::vm
