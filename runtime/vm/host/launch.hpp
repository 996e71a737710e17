// Translates a VM's desired state (pb::Vm) into the instructions for its guard (launch_plan).
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/guard/shared/record.hpp"
#include "runtime/vm/host/disks.hpp"
#include "runtime/vm/host/lifecycle.hpp"
#include "runtime/vm/qemu/qemu.hpp"

namespace blixard::pb {
class Vm;
}

namespace blixard::vm {

/// The node-specific inputs of a launch plan.
struct launch_context {
  std::string directory;     // the VM's directory
  std::string lease;         // path of the lease page
  std::string guest_kernel;  // kernel for VMs that name none; empty means default_guest()
  std::string guest_initrd;
  std::vector<backend_kind> backends;  // the backends that this node offers
  std::uint64_t open_files = 0;        // soft limit; 0 keeps the guard's limit
  std::string uuid;                    // the machine's UUID
  /// What earlier starts on this node have recorded about the disk image. make_plan() updates it.
  vm_info* info = nullptr;
  /// Creates or finds the VM's own disk, and returns its path.
  std::function<tl::expected<std::string, error>(std::uint64_t bytes)> scratch_disk;
  /// Does the same for the attached disks.
  std::function<tl::expected<std::vector<qemu_disk>, error>()> attached_disks;
  /// The guard's replication settings; make_plan() adds the directories. Node 0 disables
  /// replication.
  replicated_disks copied;
  std::uint32_t link_mtu = 0;  // MTU of the node's VM network; 0 if there is none
  std::string network_space;   // that network's namespace; empty means the host's
  /// If set, the guest does not boot but resumes from memory that was saved on this machine shape.
  const machine_shape* incoming = nullptr;
  std::string data_dir = {};  // contains the images
  /// This host's passthrough devices; null means none.
  const std::map<std::string, std::string>* devices = nullptr;
  /// If the node has no VM network, guests get user-mode networking (user_network.hpp).
  bool has_nat = false;
  /// Set, with `incoming`, for a warm start, which is a new run from a snapshot's memory. Called on
  /// the complete request to adapt request and shape to each other.
  std::function<tl::expected<void, error>(qemu_request&)> fit = {};
};

/// Extracts the lifecycle's desired state from a pb::Vm, with defaults for unset policy values.
[[nodiscard]] desired_state desired_of(const pb::Vm& vm);

/// Returns the VM's backend on this node. For BACKEND_AUTO that is process if the VM has only a
/// command, otherwise qemu if the node offers it, otherwise process.
[[nodiscard]] backend_kind backend_of(const pb::Vm& vm, const launch_context& context);

/// Returns true if the VM runs as a placeholder process because this node does not offer QEMU.
[[nodiscard]] bool is_placeholder(const pb::Vm& vm, const launch_context& context);
/// Returns the reason that is reported for a placeholder process, including how to install QEMU.
[[nodiscard]] describe::reason placeholder_reason();

/// Returns the format of `image` in a plan of the first release, or an empty string if it has none.
[[nodiscard]] std::string format_in(const launch_plan& plan, const std::string& image);

/// Plans one start of the VM. Checks that its files exist and that its backend is offered, and
/// creates its own disk if `disk_bytes` is set. Any error means that this node cannot run the VM as
/// it is configured.
[[nodiscard]] tl::expected<launch_plan, error> make_plan(const pb::Vm& vm,
                                                         const launch_context& context);

/// Returns those of `directories` whose disks satisfy is_unstamped()
/// (messages/domain/vm_replicas.hpp).
[[nodiscard]] std::vector<std::string> unstamped_of(const pb::Vm& vm,
                                                    const std::vector<std::string>& directories);

}  // namespace blixard::vm
