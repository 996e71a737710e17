// Control groups: the limits that apply to the node process, and the limits that it sets for VMs.
//
// **The node's limits.** A limit applies to all groups below it, so the effective limit is the
// lowest one between this process's group and the root (MemoryMax= of the service, of its slice, or
// a container's limit). Both cgroup v1 and v2 are read, wherever they are mounted.
//
// **Limits for VMs.** A VM's group can only have limits if its parent enables the controllers, and
// a group that enables controllers for its children must contain no processes. A service with a
// delegated group (systemd: Delegate=yes) is therefore arranged like this:
//
//     blixard.service/               no processes; enables memory, cpu, pids
//         blixard-node/              the node process and the guards
//         blixard-<hash>/            one per VM, with its limits
//         blixard-background/        restic and qemu-img, for backups and imports
//
// On a busy host the node's group gets the CPU first, because it renews the lease and does the
// replicated I/O. The VMs share the rest by their vCPUs, and background programs weigh half a vCPU.
// A thread cannot leave its process's group, so the node's own background threads yield only to its
// other threads and to the guards.
//
// The controllers are enabled only while the node process runs. systemd starts a service directly
// in the service's group, which fails if that group has controllers enabled, as it would while VMs
// from the previous run remain. So a small watcher process disables the controllers when the node
// process exits, for whatever reason. VMs have no limits until the next node process restores them.
#pragma once

#include <cstdint>
#include <string>

#include "messages/unique_fd.hpp"
#include "runtime/guard/process/child.hpp"

namespace blixard::vm {

/// The effective cgroup limits of this process; 0 means unlimited.
struct cgroup_limits {
  std::uint64_t memory_bytes = 0;
  std::uint32_t vcpus = 0;  // the CPU quota, rounded up to whole processors
};
/// `root` is a prefix for /proc and the mount points. It is empty except in tests.
[[nodiscard]] cgroup_limits limits_of_own_cgroup(const std::string& root = {});

/// Returns the directory of this process's cgroup v2 group, or an empty string if v2 is not
/// mounted.
[[nodiscard]] std::string own_cgroup(const std::string& root = {});
/// Returns the group in which VM groups are created: the parent of `own` if `own` is the node's
/// leaf group, otherwise `own`.
[[nodiscard]] std::string cgroup_for_vms(const std::string& own);

/// Enables the cgroup controllers for VMs for the lifetime of this object.
class vm_controllers {
 public:
  /// Moves all processes of the service's group into the leaf group and enables the controllers.
  /// Does nothing if the group is not delegated to the service. This forks, so call it before
  /// starting any threads.
  explicit vm_controllers(const std::string& root = {});
  ~vm_controllers();
  vm_controllers(const vm_controllers&) = delete;
  vm_controllers& operator=(const vm_controllers&) = delete;

  /// The group in which the controllers are enabled; empty if there is none.
  [[nodiscard]] const std::string& group() const noexcept { return group_; }

 private:
  std::string group_;
  unique_fd watcher_pipe_;  // when this pipe closes, the watcher disables the controllers
};

/// Writes a cgroup control file. Returns false on failure.
bool write_control(const std::string& path, const std::string& text);
/// Returns the limits for a VM. A process VM gets exactly its configured resources. QEMU enforces
/// the guest's resources itself and gets extra for its own overhead, so only a faulty or
/// compromised QEMU reaches the limit.
[[nodiscard]] vm_cgroup::bounds bounds_of(const launch_plan& plan);
/// Sets the limits that the group supports, and returns those that are in effect.
vm_cgroup::bounds set_limits(const std::string& group, const vm_cgroup::bounds& wanted);
/// Sets the limits of already running VMs again, from their records in `data_dir`.
void restore_vm_limits(const std::string& data_dir);

}  // namespace blixard::vm
