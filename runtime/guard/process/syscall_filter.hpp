// The system calls that a confined QEMU or swtpm may make (confinement.hpp).
//
// The program runs as the node's user, so the filter has to forbid whatever that user may do to its
// other processes and files without opening a file: connecting to Unix sockets, sending signals,
// changing limits, truncating files and changing their attributes. It also protects the fencing:
// the program cannot fork, clear its parent-death signal, release the VM's locks, or set a timer
// that sends it SIGCONT. QEMU and swtpm forbid exec with their own filters once they have started.
//
// Calls that are not listed fail with ENOSYS, so that libraries fall back to older ones.
#pragma once

namespace blixard::vm {

#if defined(__x86_64__)
inline constexpr bool has_syscall_filter = true;
#else
inline constexpr bool has_syscall_filter = false;
#endif

struct allowed_sockets {
  bool has_network = false;  // IPv4 and IPv6
  bool has_usb = false;      // the kernel's device events
};

/// Installs the filter in the calling process, which must have set no_new_privs. Does not allocate.
/// Returns false with errno set on failure.
[[nodiscard]] bool install_syscall_filter(allowed_sockets sockets) noexcept;

}  // namespace blixard::vm
