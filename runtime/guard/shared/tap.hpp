// The tap device that connects a VM to its node's network. The node or the guard creates it,
// whichever needs it first, and it persists until the node removes it. QEMU inherits a descriptor
// for it and needs no privileges. The node configures its addresses and routes (runtime/network).
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"

namespace blixard::vm {

/// QEMU's descriptor for its first tap; the others follow.
inline constexpr int first_tap_fd = 100;
/// The maximum number of taps per VM.
inline constexpr int taps_max = 8;

/// Returns "bxt" followed by the last four bytes of the MAC address in hex. For example, the tap
/// for 10.77.0.5 is bxt0a4d0005.
[[nodiscard]] std::string tap_name(std::string_view mac);

/// Opens a tap, and creates it if needed. Only this user and root can open it. Retries briefly if
/// another process has it open. Errors are as from system_error.
[[nodiscard]] tl::expected<unique_fd, error> open_tap(const std::string& name);
/// Opens a tap in the network namespace at the path `space`, or in the calling thread's namespace
/// if `space` is empty.
[[nodiscard]] tl::expected<unique_fd, error> open_tap(const std::string& name,
                                                      const std::string& space);

/// Opens a vhost-net device, with which the kernel moves the packets of one tap instead of QEMU.
[[nodiscard]] tl::expected<unique_fd, error> open_vhost_net();

/// Removes a tap. Returns false, and leaves the tap in place, if a process has it open.
[[nodiscard]] bool remove_idle_tap(const std::string& name);

/// Runs `work` in the network namespace with this path, or in the caller's if it is empty. A thread
/// cannot return from there, so this uses a temporary one. After an error, `work` has not run.
[[nodiscard]] tl::expected<void, error> run_in_namespace(const std::string& space,
                                                         const std::function<void()>& work);

}  // namespace blixard::vm
