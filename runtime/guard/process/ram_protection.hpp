// Keeps a guest from changing the file that its memory began as, which others begin as, too.
//
// QEMU maps that file privately, but opens it for writing. When a guest gives pages back by its
// balloon, which any guest can, QEMU punches holes into the file: into the memory of all others.
// So the kernel asks the guard at each fallocate(2) of such a QEMU (seccomp), and the guard allows
// it for every file but that one.
#pragma once

#include <sys/stat.h>

#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"

namespace blixard::vm {

class ram_protection {
 public:
  /// Errors: as system_error.
  [[nodiscard]] static tl::expected<ram_protection, error> open(const std::string& path);

  /// For child_files.
  [[nodiscard]] int ram() const noexcept { return ram_.get(); }
  [[nodiscard]] int socket() const noexcept { return theirs_.get(); }
  /// In the child, with that socket, between fork and exec. False: errno says why not.
  [[nodiscard]] static bool raise(int socket) noexcept;
  /// Once the child has done that. Without it the child can fallocate nothing.
  void listen();

  /// To be polled for reading; -1: there is nothing.
  [[nodiscard]] int fd() const noexcept { return questions_.get(); }
  /// `events`: what poll has said of it.
  void answer(short events);

 private:
  struct stat file_ {};
  unique_fd ram_;
  unique_fd ours_;
  unique_fd theirs_;
  unique_fd questions_;
};

}  // namespace blixard::vm
