// What `vm set` has given a VM that runs, and only its next start brings (pb::Vm.next).
//
//   vm set ─► Vm.next ─► its node starts it with that ─► the cluster hears so, and it holds
//
// Until then the VM's spec, addresses and copies are those of its guest, whoever looks at them.
#pragma once

#include <utility>

#include "messages/domain/vm_replicas.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard {

/// It has begun anew, or is about to: what waited for that holds.
inline void take_next(pb::Vm& vm) {
  if (!vm.has_next()) return;
  const pb::VmNext next = std::move(*vm.mutable_next());
  vm.clear_next();
  auto& spec = *vm.mutable_spec();
  if (next.copies() != 0) spec.set_copies(next.copies());
  if (next.has_copy_lag_seconds()) spec.set_copy_lag_seconds(next.copy_lag_seconds());
  if (next.has_screen()) spec.set_screen(next.screen());
  if (!next.nics().empty()) {
    *spec.mutable_nics() = next.nic_specs();
    *vm.mutable_nics() = next.nics();
  }
  if (next.has_qemu()) *spec.mutable_qemu() = next.qemu();
  if (next.has_devices()) {
    *spec.mutable_cdroms() = next.devices().cdroms();
    spec.set_watchdog(next.devices().watchdog());
    spec.set_cdrom_first(next.devices().cdrom_first());
    spec.set_returns_memory(next.devices().returns_memory());
  }
  if (next.has_process()) *spec.mutable_process() = next.process();
}

/// The VM as its node starts it.
[[nodiscard]] inline pb::Vm as_it_starts(pb::Vm vm) {
  take_next(vm);
  return as_it_runs_here(std::move(vm));
}

}  // namespace blixard
