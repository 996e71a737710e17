#include "runtime/state/rules/vm/vm_changes.hpp"

#include <algorithm>
#include <map>
#include <set>
#include <string>
#include <utility>

#include "messages/domain/firmware.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/objects.hpp"
#include "messages/domain/vm_devices.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/model/vm_settings.hpp"
#include "runtime/state/core/health.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/rules/vm/devices.hpp"
#include "runtime/state/rules/vm/firmware.hpp"
#include "runtime/state/rules/vm/identity.hpp"

namespace blixard::state {
namespace {

using spec = pb::VmSpec;

template <class Fields>
bool has_field(const Fields& fields, int field) {
  return std::ranges::find(fields, static_cast<std::uint32_t>(field)) != fields.end();
}

// The key of a list item. An item replaces another one that has the same key.
template <class Item>
std::string item_key(const Item& item) {
  return item.key();
}
std::string item_key(const pb::PortForward& port) { return std::to_string(port.host()); }
std::string item_key(const pb::PublishedPort& port) {
  return std::to_string(port.host()) + (port.udp() ? "/udp" : "");
}

/// Each of `items` replaces the first item in `to` that has the same key, or is appended.
template <class Items>
void put(Items& to, const Items& items) {
  std::map<std::string, int> positions;
  for (int i = 0; i < to.size(); ++i) positions.emplace(item_key(to[i]), i);
  for (const auto& item : items) {
    const auto [at, is_new] = positions.emplace(item_key(item), to.size());
    (is_new ? *to.Add() : to[at->second]) = item;
  }
}

template <class Items>
void drop(Items& from, const Items& items) {
  std::set<std::string> keys;
  for (const auto& item : items) keys.insert(item_key(item));
  const auto is_dropped = [&](const auto& existing) { return keys.contains(item_key(existing)); };
  from.erase(std::remove_if(from.begin(), from.end(), is_dropped), from.end());
}

/// Copies the fields whose numbers are listed, and ignores numbers that name no field.
template <class Message, class Numbers>
void copy_listed(Message& to, const Message& from, const Numbers& listed) {
  for (int i = 0; i < Message::descriptor()->field_count(); ++i)
    if (const auto* field = Message::descriptor()->field(i); has_field(listed, field->number()))
      model::copy_field(to, from, field);
}

void merge_restart(pb::RestartPolicy& to, const pb::RestartPolicy& from, bool is_given) {
  if (is_given || from.when() != pb::RESTART_ON_FAILURE) to.set_when(from.when());
  if (from.has_max_restarts()) to.set_max_restarts(from.max_restarts());
  if (from.backoff_seconds() != 0) to.set_backoff_seconds(from.backoff_seconds());
  if (from.backoff_max_seconds() != 0) to.set_backoff_max_seconds(from.backoff_max_seconds());
}

/// Constraints are appended instead of replaced by key, because one label can have several (for
/// example, two excluded zones).
void change_placement(spec& vm_spec, const pb::VmSet& request) {
  const auto& from = request.spec().placement();
  if (request.placement().empty() && from.constraints().empty() &&
      !request.without().has_placement())
    return;
  auto& to = *vm_spec.mutable_placement();
  auto without_constraints = from;
  without_constraints.clear_constraints();
  copy_listed(to, without_constraints, request.placement());
  drop(*to.mutable_constraints(), request.without().placement().constraints());
  to.mutable_constraints()->MergeFrom(from.constraints());
}

/// Changes the kernel and its arguments. The initrd is always replaced or removed with the kernel.
void change_boot(spec& to, const pb::VmSet& request) {
  const auto& from = request.spec().qemu();
  const auto& removed = request.without().qemu();
  if (to.has_qemu() && !removed.kernel().empty()) {
    to.mutable_qemu()->clear_kernel();
    to.mutable_qemu()->clear_initrd();
  }
  if (to.has_qemu() && !removed.append().empty()) to.mutable_qemu()->clear_append();
  const bool is_given = has_field(request.fields(), spec::kQemuFieldNumber);
  if (is_given || !from.kernel().empty()) {
    to.mutable_qemu()->set_kernel(from.kernel());
    to.mutable_qemu()->set_initrd(from.initrd());
  }
  if (is_given || !from.append().empty()) to.mutable_qemu()->set_append(from.append());
}

void change_command(spec& to, const pb::VmSet& request) {
  const auto& from = request.spec().process();
  const auto& removed = request.without().process().env();
  if (from.argv().empty() && from.env().empty() && removed.empty()) return;
  auto& process = *to.mutable_process();
  if (!from.argv().empty()) *process.mutable_argv() = from.argv();
  drop(*process.mutable_env(), removed);
  put(*process.mutable_env(), from.env());
}

/// Replaces the fields of the spec itself that the request lists.
void replace_listed(spec& to, const pb::VmSet& request) {
  for (const auto& setting : model::vm_settings()) {
    const auto& path = setting.path();
    if (!path.is_nested() && has_field(request.fields(), path.field->number()) &&
        setting.is_replaced_by_number())
      model::copy_field(to, request.spec(), path.field);
  }
}

/// Resets the replica settings that no longer apply.
void change_replica_settings(spec& to, const pb::VmSet& request) {
  const auto& from = request.spec();
  if (has_field(request.fields(), spec::kCopiesFieldNumber)) to.set_copies(from.copies());
  if (has_field(request.fields(), spec::kFirmwareFieldNumber)) {
    to.set_firmware(from.firmware());
    // If the firmware disk was the only disk, the replica count no longer applies.
    if (disk_bytes_of(to) == 0 && !wants_firmware_disk(to) && from.copies() == 0) to.clear_copies();
  }
  // A replica lag has no meaning with a single replica.
  if (to.copies() <= 1 && from.copy_lag_seconds() == 0) to.clear_copy_lag_seconds();
}

void change_set_all_fields(spec& to, const pb::VmSet& request) {
  const auto& from = request.spec();
  const auto is_given = [&](int field) { return has_field(request.fields(), field); };
  change_replica_settings(to, request);
  if (!request.without().cdroms().empty())  // --eject empties every drive
    for (auto& name : *to.mutable_cdroms()) name.clear();
  replace_listed(to, request);
  if (is_given(spec::kTpmFieldNumber)) to.clear_new_tpm();
  if (from.new_tpm()) to.set_new_tpm(true);
  if (to.os() != pb::OS_WINDOWS && !is_given(spec::kHardwareFieldNumber)) to.clear_hardware();
  if (is_given(spec::kPublishFieldNumber)) to.clear_publish();
  drop(*to.mutable_publish(), request.without().publish());
  put(*to.mutable_publish(), from.publish());
  if (from.has_screen()) to.set_screen(from.screen());
  if (from.has_io() && (to.has_io() || is_limited(from.io())))
    change_limits(*to.mutable_io(), from.io());
  if (!request.first_boot().empty())
    copy_listed(*to.mutable_first_boot(), from.first_boot(), request.first_boot());
  change_placement(to, request);
  change_boot(to, request);
  change_command(to, request);
  change_health(to, request);
}

}  // namespace

std::optional<std::uint32_t> first_immutable_field(const pb::VmSet& request, std::uint32_t level) {
  std::set<std::uint32_t> seen;
  for (const auto field : request.fields())
    if (seen.insert(field).second && !model::may_be_replaced(field, level)) return field;
  return std::nullopt;
}

spec changed_spec(const spec& before, const pb::VmSet& request, std::uint32_t level) {
  const auto& from = request.spec();
  const auto is_given = [&](int field) { return has_field(request.fields(), field); };
  spec to = before;
  if (from.vcpus() != 0) to.set_vcpus(from.vcpus());
  if (from.memory_bytes() != 0) to.set_memory_bytes(from.memory_bytes());
  if (from.has_priority()) to.set_priority(from.priority());
  if (from.not_preemptible() || is_given(spec::kNotPreemptibleFieldNumber))
    to.set_not_preemptible(from.not_preemptible());
  if (from.stop_timeout_seconds() != 0) to.set_stop_timeout_seconds(from.stop_timeout_seconds());
  if (from.has_restart())
    merge_restart(*to.mutable_restart(), from.restart(), is_given(spec::kRestartFieldNumber));
  if (is_given(spec::kLabelsFieldNumber)) to.clear_labels();
  if (is_given(spec::kPortsFieldNumber)) to.clear_ports();
  if (level >= set_all_level) {
    drop(*to.mutable_labels(), request.without().labels());
    drop(*to.mutable_ports(), request.without().ports());
  }
  put(*to.mutable_labels(), from.labels());
  put(*to.mutable_ports(), from.ports());
  if (level >= stacks_level && request.replaces_env() && to.has_process())
    to.mutable_process()->clear_env();
  if (level >= set_all_level) change_set_all_fields(to, request);
  // As for the firmware: the TPM's disk may have been the only one.
  if (level >= stacks_level && before.tpm() && disk_bytes_of(to) == 0 && !wants_firmware_disk(to) &&
      from.copies() == 0)
    to.clear_copies();
  if (level >= identity_level && is_given(spec::kNicsFieldNumber)) preserve_macs(before, to);
  return to;
}

}  // namespace blixard::state
