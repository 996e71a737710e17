// Stops the VMs gracefully when the host shuts down.
//
// At a host shutdown the node process receives SIGTERM, just as for a restart. The guards receive
// it later or, with KillMode=process, not at all. The node process therefore detects the shutdown
// itself (host_shuts_down()) and signals the guards. Each guard then shuts its VM down and waits
// for it (guard.hpp).
#pragma once

#include <chrono>
#include <filesystem>
#include <string>
#include <vector>

#include "messages/unique_fd.hpp"

namespace blixard::vm {

/// Returns the directories of the VMs in this data directory whose guards have not exited.
[[nodiscard]] std::vector<std::filesystem::path> live_vm_directories(const std::string& data_dir);

/// Returns the longest stop timeout among the live VMs in this data directory.
[[nodiscard]] std::chrono::milliseconds longest_stop_timeout(const std::string& data_dir);
/// Returns true while a live migration to or from this host has neither finished nor been undone.
[[nodiscard]] bool has_migrating_vms(const std::string& data_dir);

/// Returns the names of the running VMs whose guards are from release 0.9.0 or earlier, which this
/// program cannot adopt.
[[nodiscard]] std::vector<std::string> vms_with_old_guards(const std::string& data_dir);

/// A set of VMs that have been asked to shut down.
class stopping_vms {
 public:
  /// Sends SIGTERM to every guard in this data directory.
  explicit stopping_vms(const std::string& data_dir);

  [[nodiscard]] std::size_t count() const noexcept { return guards_.size(); }
  /// Returns the longest of their stop timeouts. A guard kills its VM when the timeout expires.
  [[nodiscard]] std::chrono::milliseconds longest() const noexcept { return longest_; }
  /// Waits until all guards have exited or that time has passed. Returns true if no VM is left
  /// alive.
  [[nodiscard]] bool wait() const;

 private:
  std::string directory_;
  std::vector<unique_fd> guards_;  // pidfds
  std::chrono::milliseconds longest_{0};
};

}  // namespace blixard::vm
