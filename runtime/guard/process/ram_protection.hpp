// Protects the memory file of a warm start, which many guests share, from changes by any of them.
//
// QEMU maps the file privately but opens it for writing. When a guest returns pages through its
// balloon, which any guest can do, QEMU punches holes into the file and so corrupts the memory of
// the other guests. A seccomp filter therefore passes each of QEMU's fallocate(2) calls to the
// guard, which allows it for every file except this one.
#pragma once

#include <sys/stat.h>

#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"

namespace blixard::vm {

class ram_protection {
 public:
  /// Opens the memory file. Errors are as from system_error.
  [[nodiscard]] static tl::expected<ram_protection, error> open(const std::string& path);

  /// The descriptors for child_files.
  [[nodiscard]] int ram() const noexcept { return ram_.get(); }
  [[nodiscard]] int socket() const noexcept { return child_socket_.get(); }
  /// Installs the filter and sends its listener over `socket`. Call this in the child, between fork
  /// and exec. Returns false with errno set on failure.
  [[nodiscard]] static bool install_filter(int socket) noexcept;
  /// Receives the listener after the child has installed the filter. Without this, none of the
  /// child's fallocate calls can succeed.
  void listen();

  /// Poll this for reading, then call answer(). It is -1 if there is no listener.
  [[nodiscard]] int fd() const noexcept { return listener_.get(); }
  /// Allows or denies one call. `events` is the result of poll.
  void answer(short events);

 private:
  struct stat file_ {};
  unique_fd ram_;
  unique_fd guard_socket_;
  unique_fd child_socket_;
  unique_fd listener_;
};

}  // namespace blixard::vm
