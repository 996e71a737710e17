// Pending settings (pb::Vm.next): changes by `vm set` to a running VM that take effect only at its
// next start.
//
//   vm set ─► Vm.next ─► the node starts the VM with them and reports it ─► they move into the spec
//
// Until then, the VM's spec, addresses and replicas describe the running guest.
#pragma once

#include <google/protobuf/text_format.h>

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "messages/check.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard {

/// A setting that only waits for the next start: an `optional` field of pb::VmNext, and the field
/// of pb::VmSpec that has its name.
struct pending_field {
  const google::protobuf::FieldDescriptor* in_next;
  const google::protobuf::FieldDescriptor* in_spec;
};

[[nodiscard]] inline const std::vector<pending_field>& plain_pending_fields() {
  static const auto all = [] {
    std::vector<pending_field> out;
    for (int i = 0; i < pb::VmNext::descriptor()->field_count(); ++i)
      if (const auto* field = pb::VmNext::descriptor()->field(i); field->has_optional_keyword())
        out.push_back({field, pb::VmSpec::descriptor()->FindFieldByName(field->name())});
    return out;
  }();
  return all;
}

/// This and the next function carry a value of any type between fields of different messages.
[[nodiscard]] inline std::string field_as_text(const google::protobuf::Message& from,
                                               const google::protobuf::FieldDescriptor* field) {
  std::string out;
  google::protobuf::TextFormat::PrintFieldValueToString(from, field, -1, &out);
  return out;
}

inline void set_from_text(google::protobuf::Message& to,
                          const google::protobuf::FieldDescriptor* field, const std::string& text) {
  CHECK(google::protobuf::TextFormat::ParseFieldValueFromString(text, field, &to));
}

/// Moves the pending settings into the spec. Called when the VM has restarted or is about to.
inline void apply_pending_settings(pb::Vm& vm) {
  if (!vm.has_next()) return;
  const pb::VmNext next = std::move(*vm.mutable_next());
  vm.clear_next();
  auto& spec = *vm.mutable_spec();
  if (next.copies() != 0) spec.set_copies(next.copies());
  for (const auto& [in_next, in_spec] : plain_pending_fields())
    if (pb::VmNext::GetReflection()->HasField(next, in_next))
      set_from_text(spec, in_spec, field_as_text(next, in_next));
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
