// What has to hold for VMs with UEFI, a TPM, CDs or devices of their host, after each entry. It
// shares no code with the state's rules.
//
//   hosts have it       no VM is on a node that lacks what the VM needs
//   one VM per device   also while they are stopped
//   firmware disk       a VM that needs one has one, wherever its other disks are, and the same for
//                       life, also in the trash; then its nodes are told to remove it
//   CDs exist           what is in a drive is an image, and the same that was put in
//   warm starts         no node is told to load a memory of another QEMU, or onto a disk that a
//                       guest has had on another node: only that one could know it
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>

#include "messages/entry.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/machine.hpp"

namespace blixard::sim {

/// What a host has, for as long as it lives.
struct equipment {
  bool uefi = false;
  bool secure_boot = false;
  bool swtpm = false;
  std::set<std::string> devices{};
  std::string qemu = "7.2";
};
[[nodiscard]] equipment equipment_of(node_id host);
/// Throws `failure` where that host lacks something for the VM.
void expect_equipment(node_id host, const pb::VmSpec& vm);

/// The VMs of driver_hardware.cpp.
[[nodiscard]] inline bool is_pc(const pb::Vm& vm) { return vm.spec().name().starts_with("pc"); }

class hardware_model {
 public:
  /// Any node has applied that entry; the first one counts. Throws `failure`.
  void applied(const entry& e, const state::machine& after);
  /// That host starts the VM as it knows it. Throws `failure`.
  void starts(node_id host, const pb::Vm& vm);

 private:
  using firmware_disks = std::map<std::uint64_t, pb::Disk>;  // by VM

  void check_firmware_disk(const pb::Vm& vm, firmware_disks& found) const;
  void check_removals(const entry& e, const state::machine& after,
                      const firmware_disks& left) const;

  log_index last_;
  firmware_disks disks_;                                 // behind that entry
  std::map<std::string, std::set<node_id>> written_on_;  // by the id of a disk
};

}  // namespace blixard::sim
