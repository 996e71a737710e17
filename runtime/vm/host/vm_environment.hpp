// The services that the supervisor provides to each vm_entry and its hooks.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/unique_fd.hpp"
#include "runtime/vm/host/supervisor_options.hpp"

namespace blixard::vm {

class second_fence;
class start_queue;

/// Identifies which of a VM's file descriptors an event belongs to.
enum class fd_role : std::uint8_t {
  control = 1,
  guard = 2,
  qmp = 3,
  agent = 4,
  probe = 5,
  screen = 6,
  directory = 7  // see vm_environment::watch_directory()
};

/// The locks of a VM's disk directories, in disk order. They exclude all other writers.
using claimed_disks = tl::expected<std::vector<unique_fd>, error>;

class vm_environment {
 public:
  virtual ~vm_environment() = default;
  /// Adds the descriptor to the event loop, for reading. Closing the descriptor removes it. The
  /// roles `agent`, `probe` and `screen` are edge-triggered and also report writability.
  virtual void watch(std::uint64_t vm, fd_role role, int fd) = 0;
  /// Delivers one event when an entry is added to the directory or removed from it. Returns false
  /// if it cannot be watched.
  [[nodiscard]] virtual bool watch_directory(std::uint64_t vm, const std::string& path) = 0;
  virtual void report(const pb::VmReport_One& report) = 0;
  virtual void propose(std::uint64_t vm, const replication::proposal& w) = 0;
  /// Locks the disks in the background. The result goes to vm_entry::on_disks_claimed().
  virtual void claim_disks(std::uint64_t vm, std::vector<std::string> disks) = 0;
  /// Creates disks from images in the background. Progress goes to vm_entry::on_disk_progress().
  virtual void make_disks(std::uint64_t vm, std::vector<disk_base> disks) = 0;
  /// Runs `work` on the loop's thread as an input for this VM, unless the VM is gone by then.
  /// Thread-safe.
  virtual void later(std::uint64_t vm, std::function<void()> work) = 0;
  [[nodiscard]] virtual bool lease_is_valid() = 0;
  /// Returns null if the node uses no lease, or has no lease page yet.
  [[nodiscard]] virtual second_fence* fence() = 0;
  [[nodiscard]] virtual const supervisor_options& options() const = 0;
  [[nodiscard]] virtual vm_store& store() = 0;
  [[nodiscard]] virtual start_queue& warm_starts() = 0;
  [[nodiscard]] virtual cluster_id cluster() const = 0;
  enum class counter : std::uint8_t { start, restart, crash, adopted, lease_kill, qmp_timeout };
  static constexpr std::size_t counter_count = 6;
  virtual void count(counter which) = 0;
};

}  // namespace blixard::vm
