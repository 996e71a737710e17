// A host that shuts down: its VMs end in good order first.
//
// A service manager, or the shutdown itself, sends SIGTERM to the daemon as for a restart, and to
// the guards later or, under KillMode=process, not at all. So the daemon finds out which of the two
// it is (host_shuts_down()), and tells the guards: each has its VM shut down and waits for it
// (guard.hpp).
#pragma once

#include <chrono>
#include <string>
#include <vector>

#include "messages/unique_fd.hpp"

namespace blixard::vm {

/// How long the slowest VM that lives under this data directory may take to end in good order.
[[nodiscard]] std::chrono::milliseconds longest_stop(const std::string& data_dir);

/// VMs that were told to end in good order.
class stopping_vms {
 public:
  /// Tells every guard under this data directory.
  explicit stopping_vms(const std::string& data_dir);

  [[nodiscard]] std::size_t count() const noexcept { return guards_.size(); }
  /// How long the slowest of them may take; then its guard kills it.
  [[nodiscard]] std::chrono::milliseconds longest() const noexcept { return longest_; }
  /// Returns when all have ended, or after that time: whether nothing of any VM lives here.
  [[nodiscard]] bool wait() const;

 private:
  std::string directory_;
  std::vector<unique_fd> guards_;  // pidfds
  std::chrono::milliseconds longest_{0};
};

}  // namespace blixard::vm
