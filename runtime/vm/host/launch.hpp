// From what the cluster wants of a VM (pb::Vm) to what a guard is to do (launch_plan).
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

/// What a node adds to a VM's spec.
struct launch_context {
  std::string directory;     // of the VM
  std::string lease;         // path of the lease page
  std::string guest_kernel;  // default guest; empty: default_guest()
  std::string guest_initrd;
  std::vector<backend_kind> backends;  // that this node offers
  std::uint64_t open_files = 0;        // soft limit; 0: the guard's own
  std::string uuid;                    // of the VM's machine
  /// What an earlier start here has found out about the disk image; completed by make_plan().
  vm_info* info = nullptr;
  /// Makes the VM's own disk, or finds it; returns its path.
  std::function<tl::expected<std::string, error>(std::uint64_t bytes)> scratch_disk;
  /// The same of those that were attached to it.
  std::function<tl::expected<std::vector<qemu_disk>, error>()> attached_disks;
  /// What the guard needs to copy disks (their folders are filled in); no node: nothing is copied.
  copied_disks copied;
  std::uint32_t link_mtu = 0;  // of links to the node's network; 0: it has none
  std::string network_space;   // where that is; empty: on the host
  /// The guest does not boot, but goes on from its memory, on this machine.
  const machine_shape* incoming = nullptr;
  std::string data_dir = {};                                    // where images are
  const std::map<std::string, std::string>* devices = nullptr;  // of this host; null: none
  bool has_nat = false;  // without a network of the node's, guests get QEMU's (user_network.hpp)
  /// With `incoming`: that is a snapshot's, and this is a new run. Makes the two fit each other,
  /// once the request is whole.
  std::function<tl::expected<void, error>(qemu_request&)> fit = {};
};

/// The wish behind a pb::Vm, with the defaults where the policy has zeros.
[[nodiscard]] desired_state desired_of(const pb::Vm& vm);

/// The backend a VM gets here: the one it names; for BACKEND_AUTO process where only a command is
/// given, else qemu where the node offers it, else process.
[[nodiscard]] backend_kind backend_of(const pb::Vm& vm, const launch_context& context);

/// Whether what runs for it is a process that stands in for a virtual machine: none was to be had.
[[nodiscard]] bool is_stand_in(const pb::Vm& vm, const launch_context& context);
/// What its owner is told then, with the way to QEMU where there is none.
[[nodiscard]] describe::reason why_stand_in();

/// The format of the VM's disk image that a plan of the first release names; empty: none.
[[nodiscard]] std::string format_in(const launch_plan& plan, const std::string& image);

/// One start of the VM, everything checked: files exist, the backend is offered. Makes the scratch
/// disk where `disk_bytes` asks for one. Every error means that this node cannot run the VM as it
/// is.
[[nodiscard]] tl::expected<launch_plan, error> make_plan(const pb::Vm& vm,
                                                         const launch_context& context);

/// Of the folders of a VM's disks those of which is_unstamped (messages/domain/vm_replicas.hpp)
/// holds.
[[nodiscard]] std::vector<std::string> unstamped_of(const pb::Vm& vm,
                                                    const std::vector<std::string>& directories);

}  // namespace blixard::vm
