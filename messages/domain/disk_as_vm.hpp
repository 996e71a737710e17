// A backup policy treats an unattached disk as a stopped VM that has only this disk, so that the
// coverage rows, runs and repositories of VMs serve disks too. Such a VM is never stored. Its id
// comes from the id of the disk, and has the highest bit set, which no real VM's id has.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>

#include "messages/domain/newest_replica.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard {

inline constexpr std::uint64_t disk_vm_id_bit = std::uint64_t{1} << 63U;

[[nodiscard]] inline bool stands_for_disk(std::uint64_t vm_id) noexcept {
  return (vm_id & disk_vm_id_bit) != 0;
}
/// Returns "disk" or "VM", for messages.
[[nodiscard]] inline std::string noun_of_vm(std::uint64_t vm_id) {
  return stands_for_disk(vm_id) ? "disk" : "VM";
}

[[nodiscard]] inline std::uint64_t vm_id_of(const pb::NamedDisk& disk) noexcept {
  constexpr std::uint64_t fnv_prime = 0x100000001b3;
  std::uint64_t out = 0;
  for (const char c : disk.disk().id()) out = (out ^ static_cast<unsigned char>(c)) * fnv_prime;
  return out | disk_vm_id_bit;
}

[[nodiscard]] inline pb::Vm disk_as_vm(const pb::NamedDisk& disk) {
  pb::Vm vm;
  vm.set_id(vm_id_of(disk));
  vm.set_desired(pb::DESIRED_STOPPED);
  vm.set_phase(pb::PHASE_STOPPED);
  vm.set_generation(static_cast<std::uint64_t>(disk.since_ms()));  // changes if a VM has had it
  vm.set_copies_generation(disk.generation());
  vm.set_disks_open(disk.open() || disk.doubted());
  if (disk.doubted()) vm.set_disks_opener(former_cluster);
  (*vm.add_disks() = disk.disk()).clear_name();
  *vm.mutable_policies() = disk.policies();
  auto& spec = *vm.mutable_spec();
  spec.set_name(disk.disk().name());
  spec.set_tenant(tenant_of_disk(disk));
  spec.set_disk_bytes(disk.disk().bytes());
  spec.set_copies(disk.copies());
  update_pools_in_spec(vm);
  return vm;
}

}  // namespace blixard
