// The control group that this process runs in: what it may use of the host, and room for VMs.
//
// **What it may use.** A limit holds for everything below it, so the least on the way from our own
// group to the root counts (MemoryMax= of the service, of its slice, a container's), in version 2
// and in version 1 of the interface, wherever they are mounted.
//
// **Room for VMs.** A VM's limits need the controllers in the group above its own, and a group that
// has controllers to give may hold no process itself. So a service that has its group for itself
// (systemd: Delegate=yes) becomes
//
//     blixard.service/               no process; gives memory, cpu, pids
//         blixard-node/              daemon and guards
//         blixard-vm-...             one per VM, with its limits
//
// while the daemon lives, and only then: systemd starts a service in its group itself, and cannot
// when that gives controllers, which it would as long as VMs of the former start are in it. So they
// are given back when the daemon ends, however it does (a small process waits for that), and VMs
// are without limits until the next one is there, which sets them again.
#pragma once

#include <cstdint>
#include <string>

#include "messages/unique_fd.hpp"
#include "runtime/guard/process/child.hpp"

namespace blixard::vm {

/// What control groups leave to this process; 0: no limit.
struct cgroup_limits {
  std::uint64_t memory_bytes = 0;
  std::uint32_t vcpus = 0;  // whole processors' worth of time, at least 1
};
/// `root`: where /proc and the mount points are looked for; empty but in tests.
[[nodiscard]] cgroup_limits limits_of_own_cgroup(const std::string& root = {});

/// This process's group of version 2, as a directory; empty where that version is not mounted.
[[nodiscard]] std::string own_cgroup(const std::string& root = {});
/// Where a group of version 2 that has its daemon in a leaf has its VMs: `own`, or the one above.
[[nodiscard]] std::string cgroup_for_vms(const std::string& own);

/// Controllers for VMs, given while this object lives.
class vm_controllers {
 public:
  /// Moves this process into the leaf, and all that is beside it, and has the controllers given.
  /// Nothing happens where the group is not the service's own. Call it before there are threads: it
  /// forks.
  explicit vm_controllers(const std::string& root = {});
  ~vm_controllers();
  vm_controllers(const vm_controllers&) = delete;
  vm_controllers& operator=(const vm_controllers&) = delete;

  /// The group that gives them; empty: none does.
  [[nodiscard]] const std::string& group() const noexcept { return group_; }

 private:
  std::string group_;
  unique_fd incarnation_;  // closed with this process: then the watcher gives them back
};

/// Writes a control file of a group. False when that is not possible.
bool write_control(const std::string& path, const std::string& text);
/// What a VM may use of its host. A process: what it was given. QEMU: what its guest has, which it
/// sees to itself, and room for its own work, so that only one that has gone wrong, or that a guest
/// has broken out into, comes to the limit.
[[nodiscard]] vm_cgroup::bounds bounds_of(const launch_plan& plan);
/// Sets what can be had there. Returns the limits that hold.
vm_cgroup::bounds set_limits(const std::string& group, const vm_cgroup::bounds& wanted);
/// Sets the limits of VMs that were started before anew, from their records in `data_dir`.
void restore_vm_limits(const std::string& data_dir);

}  // namespace blixard::vm
