// Confines QEMU and swtpm, so that a guest that takes over one of them reaches only its own VM.
//
//   Landlock   opening, creating and removing files; debugging other processes
//   seccomp    what Landlock does not cover: sockets, signals, file attributes (syscall_filter.hpp)
//
// Both need no privilege and no namespace. The process keeps its user and its pid, so the guard can
// still signal it, and the parent-death signal stays set. Only the rights of Landlock's first
// version (Linux 5.13) are used, so the confinement is the same on every kernel. Files that QEMU
// needs later arrive as descriptors (passed_files.hpp).
#pragma once

#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/guard/shared/record.hpp"

namespace blixard::vm {

/// Returns why this process cannot confine its children, or an empty string if it can.
[[nodiscard]] std::string why_host_cannot_confine();

/// Returns true if `path` is `directory` or is below it, after resolving symbolic links.
[[nodiscard]] bool contains_path(const std::string& directory, const std::string& path);

/// Returns everything that `program` may read and execute: the plan's paths, the program, and the
/// installed software, but nothing that contains one of the plan's secrets.
[[nodiscard]] std::vector<std::string> readable_paths(const confinement_plan& plan,
                                                      const std::string& program);

class confinement {
 public:
  /// Builds the rules for `program`. Errors are as from system_error.
  [[nodiscard]] static tl::expected<confinement, error> prepare(const confinement_plan& plan,
                                                                const std::string& program);
  /// Confines the calling process for good, unless the plan is disabled. Call this in the child,
  /// between fork and exec. Returns false with errno set on failure.
  [[nodiscard]] bool enter() const noexcept;

 private:
  unique_fd ruleset_;  // invalid if the plan is disabled
  bool has_network_ = false;
  bool has_usb_ = false;
};

}  // namespace blixard::vm
