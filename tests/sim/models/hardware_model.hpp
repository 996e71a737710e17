// Invariants for VMs with UEFI, a TPM, CDs or host devices, checked after each entry. The model
// shares no code with the state machine.
//
//   host capabilities   no VM is on a node that lacks something the VM needs
//   one VM per device   even while the VMs are stopped
//   firmware disk       a VM that needs one has one, on the same nodes as its other disks. It keeps
//                       that disk, even in the trash; afterwards the nodes are asked to remove it
//   CDs exist           the CD in a drive is an existing image, and the one that was inserted
//   warm starts         no node is asked to load memory from another QEMU version, or onto a disk
//                       that a guest has used on another node (only that node could detect it)
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>

#include "messages/entry.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/machine.hpp"

namespace blixard::sim {

/// A host's capabilities, which never change.
struct equipment {
  bool uefi = false;
  bool secure_boot = false;
  bool swtpm = false;
  std::set<std::string> devices{};
  std::string qemu = "7.2";
};
[[nodiscard]] equipment equipment_of(node_id host);
/// Throws `failure` if the host lacks something that the VM needs.
void expect_equipment(node_id host, const pb::VmSpec& vm);

/// Returns true for the VMs that driver_hardware.cpp creates.
[[nodiscard]] inline bool is_pc(const pb::Vm& vm) { return vm.spec().name().starts_with("pc"); }

class hardware_model {
 public:
  /// Called when any node has applied an entry; only the first call per index counts. Throws
  /// `failure` on a violation.
  void applied(const entry& e, const state::machine& after);
  /// Called when a host starts a VM, with the host's view of that VM. Throws `failure` on a
  /// violation.
  void starts(node_id host, const pb::Vm& vm);

 private:
  using firmware_disks = std::map<std::uint64_t, pb::Disk>;  // by VM id

  void check_firmware_disk(const pb::Vm& vm, firmware_disks& found) const;
  void check_removals(const entry& e, const state::machine& after,
                      const firmware_disks& left) const;

  log_index last_;
  firmware_disks disks_;                                 // as of entry last_
  std::map<std::string, std::set<node_id>> written_on_;  // by disk id: the hosts that have used it
};

}  // namespace blixard::sim
