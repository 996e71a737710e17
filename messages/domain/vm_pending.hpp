// Pending settings (pb::Vm.next): changes by `vm set` to a running VM that take effect only at its
// next start.
//
//   vm set ─► Vm.next ─► the node starts the VM with them and reports it ─► they move into the spec
//
// Until then, the VM's spec, addresses and replicas describe the running guest.
#pragma once

#include <algorithm>
#include <utility>

#include "messages/domain/vm_replicas.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard {

/// Moves the pending settings into the spec. Called when the VM has restarted or is about to.
inline void apply_pending_settings(pb::Vm& vm) {
  if (!vm.has_next()) return;
  const pb::VmNext next = std::move(*vm.mutable_next());
  vm.clear_next();
  auto& spec = *vm.mutable_spec();
  if (next.copies() != 0) spec.set_copies(next.copies());
  if (next.has_copy_lag_seconds()) spec.set_copy_lag_seconds(next.copy_lag_seconds());
  if (next.has_tracks_changes()) spec.set_tracks_changes(next.tracks_changes());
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

/// Returns true if the guest has read its first-boot settings. A guest that never had a seed treats
/// the first boot with one as its first boot.
[[nodiscard]] inline bool has_read_seed(const pb::Vm& vm) {
  const bool was_used = std::ranges::any_of(vm.disks(), [](const pb::Disk& d) {
    return d.name().empty() && (!d.format().empty() || d.has_rollback());
  });
  return vm.spec().has_first_boot() && (was_used || (vm.booted() && !vm.disks().empty()));
}

/// Returns true if the node has not yet reported which changes it could apply to the running VM.
[[nodiscard]] inline bool is_being_applied(const pb::Vm& vm) {
  const bool runs = vm.phase() == pb::PHASE_RUNNING || vm.phase() == pb::PHASE_PAUSED;
  return runs && vm.has_runs_as() && !vm.outgrown() && vm.taken_index() < vm.set_index();
}

/// Returns the VM with the settings that its node uses to start it.
[[nodiscard]] inline pb::Vm with_start_spec(pb::Vm vm) {
  apply_pending_settings(vm);
  return with_effective_spec(std::move(vm));
}

}  // namespace blixard
