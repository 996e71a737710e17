// Protects the memory file of a warm start, which many guests share, from changes by any of them.
//
// QEMU maps the file privately but opens it for writing. When a guest returns pages through its
// balloon, which any guest can do, QEMU punches holes into the file and so corrupts the memory of
// the other guests. A seccomp filter therefore passes QEMU's open(2) call to the guard, which
// answers with a read-only descriptor (Linux 5.9).
//
// The filter cannot see the path, so it recognizes the call by its flags: O_RDWR and nothing else.
// QEMU's only other such call opens /dev/null to test file locks, for which any file will do.
#pragma once

#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"

namespace blixard::vm {

class ram_protection {
 public:
  /// Opens the memory file. Errors are as from system_error.
  [[nodiscard]] static tl::expected<ram_protection, error> open(const std::string& path);

  /// The descriptor for child_files.
  [[nodiscard]] int socket() const noexcept { return child_socket_.get(); }
  /// Installs the filter and sends its listener over `socket`. Call this in the child, between fork
  /// and exec. Returns false with errno set on failure.
  [[nodiscard]] static bool install_filter(int socket) noexcept;
  /// Receives the listener after the child has installed the filter. Without this, the child cannot
  /// open the file.
  void listen();

  /// Poll this for reading, then call answer(). It is -1 if there is no listener.
  [[nodiscard]] int fd() const noexcept { return listener_.get(); }
  /// Answers one call. `events` is the result of poll.
  void answer(short events);

 private:
  unique_fd ram_;
  unique_fd guard_socket_;
  unique_fd child_socket_;
  unique_fd listener_;
};

}  // namespace blixard::vm
