// See former_vms.hpp.
#include "runtime/state/rules/data/former_vms.hpp"

#include <algorithm>
#include <utility>

#include "messages/domain/firmware.hpp"
#include "messages/domain/newest_replica.hpp"
#include "messages/domain/saved_state.hpp"
#include "messages/domain/vm_pending.hpp"
#include "runtime/base/text/derived_name.hpp"
#include "runtime/state/core/history.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/rules/data/detached_replicas.hpp"
#include "runtime/state/rules/data/disk_attachment.hpp"
#include "runtime/state/rules/data/rescue.hpp"
#include "runtime/state/rules/data/restores.hpp"
#include "runtime/state/rules/data/survey.hpp"
#include "runtime/state/rules/network/host_ports.hpp"
#include "runtime/state/rules/vm/allowed.hpp"
#include "runtime/state/rules/vm/devices.hpp"
#include "runtime/state/rules/vm/rename.hpp"
#include "runtime/state/rules/vm/vm_create.hpp"
#include "runtime/state/tables/dry_run.hpp"

namespace blixard::state {
namespace {

/// A node that is up may have yet to list its files.
bool has_no_files_left(const fleet& all, const pb::Vm& vm) {
  return is_left_behind(vm) && (!is_surveyed(vm) || has_found_nothing(all, vm));
}

/// Another backup may have their content, so they must not stay as empty disks.
void detach_missing_disks(const command_context& w, const pb::BackupReturn& request, pb::Vm& vm,
                          pb::Answer& answer) {
  for (int i = vm.disks_size(); i-- > 0;) {
    const auto& disk = vm.disks(i);
    if (disk.name().empty() || is_firmware(disk) ||
        std::ranges::count(request.image().files(), disk.name(), &pb::ImageFile::disk) != 0)
      continue;
    if (!request.former().redefines())  // otherwise a user has detached it
      answer.add_warnings("disk " + disk.name() + " is detached, because the backup lacks it");
    w.vms_and_nodes.put_disk(remove_disk_from_vm(vm, i, w.time_ms));
  }
}

void stop_without_files(const command_context& w, pb::Vm& vm) {
  for (auto& disk : *vm.mutable_disks()) {
    keep_lost_disk(w, vm, disk);
    blank_disk(w, disk);
  }
  vm.set_desired(pb::DESIRED_STOPPED);
  vm.clear_after_power_on();
  vm.clear_runs_as();
  vm.clear_outgrown();
  enter_phase(vm, w.now(), pb::PHASE_STOPPED);
  clear_verdict(vm);
  clear_why(vm);
}

/// Removes the settings that name something that was lost with the hosts.
bool adapt_to_new_hosts(const command_context& w, const pb::Image& backup, pb::Vm& vm,
                        pb::Answer& answer) {
  apply_pending_settings(vm);
  const pb::VmSpec had = vm.spec();
  if (const node_id pinned{had.placement().node()}; pinned && !w.vms_and_nodes.is_present(pinned)) {
    auto& placement = *vm.mutable_spec()->mutable_placement();
    placement.clear_node();
    if (placement.strategy() == pb::STRATEGY_MANUAL) placement.clear_strategy();
    answer.add_warnings("the VM was pinned to node " + to_string(pinned) +
                        ", but can now run on any node");
  }
  if (!set_up_vm_devices(w, backup, vm, answer)) return false;
  for (int i = 0; i < had.cdroms_size(); ++i)
    if (had.cdroms(i) != vm.spec().cdroms(i))
      answer.add_warnings("restored without its CD " + had.cdroms(i) + ": the image is lost");
  for (int i = vm.spec().devices_size(); i < had.devices_size(); ++i)
    answer.add_warnings("restored without its device " + had.devices(i) + ": not free on any node");
  return true;
}

/// Backups of earlier releases do not record these, so the saved state is the better guess.
void add_unrecorded_settings(const command_context& w, const pb::Vm& vm, const pb::Image& backup,
                             pb::Restored& to) {
  if (to.has_uses_4k_blocks() || to.uuid() != vm.uuid()) return;
  to.set_uses_4k_blocks(vm.has_4k_blocks());
  for (int i = 0; i < std::min(to.disks_size(), backup.files_size()); ++i) {
    const auto had = std::ranges::find(vm.disks(), backup.files(i).disk(), &pb::Disk::name);
    if (had == vm.disks().end()) continue;
    copy_disk_settings(w, *had, *to.mutable_disks(i));
    if (!insists_on(to, pb::VmSpec::kPoolFieldNumber)) to.mutable_disks(i)->set_pool(had->pool());
  }
}

/// The redefined VM continues the old one, so its policies, stack and history stay.
void continue_record(const pb::Vm& old, pb::Vm& vm) {
  vm.set_id(old.id());
  vm.set_created_index(old.created_index());
  vm.set_created_ms(old.created_ms());
  vm.set_generation(old.generation());
  vm.set_copies_generation(old.copies_generation());
  vm.set_first_name(old.first_name());
  *vm.mutable_events() = old.events();
  *vm.mutable_traces() = old.traces();
  if (vm.meta().stack().empty()) vm.mutable_meta()->set_stack(old.meta().stack());
  for (auto& disk : *vm.mutable_disks())
    if (const auto had = std::ranges::find(old.disks(), disk.name(), &pb::Disk::name);
        had != old.disks().end() && had->has_meta() && disk.meta().stack().empty())
      disk.mutable_meta()->set_stack(had->meta().stack());
  if (vm.uuid() != old.uuid() || vm.spec().cpu() != old.spec().cpu() || !old.has_machine()) return;
  *vm.mutable_machine() = old.machine();
  vm.set_has_emulated_cpu(old.has_emulated_cpu());
}

/// The VM that has the name in the saved state was renamed or deleted later. If it was renamed, its
/// own backup gives it the right name.
bool free_name(const command_context& w, const pb::VmSpec& wanted, pb::Answer& answer) {
  const auto other = w.vms_and_nodes.vm(wanted.tenant(), wanted.name());
  if (!other || !has_no_files_left(w.vms_and_nodes, *other)) return true;
  const auto name = derived_name(wanted.name(), "former");
  answer.add_warnings("the VM that had this name before is called " + name +
                      " until it is restored");
  return rename_former_vm(w, *other, name, answer);
}

/// Builds the VM that a backup describes, in place of `old` unless that is 0.
bool make_vm_of_backup(const command_context& w, pb::VmCreate create, const pb::Image& backup,
                       vm_id old, pb::Vm& vm, pb::Answer& answer) {
  for (const auto& file : backup.files())
    if (!file.disk().empty() && !is_firmware(file))
      take_former_disk(w, create.spec().tenant(), file.disk());
  create.mutable_restored()->add_insists(pb::VmSpec::kPoolFieldNumber);
  create.mutable_spec()->set_image(backup.name());
  const auto without = scratch_tables(w.tables);
  if (old) without->vms_and_nodes.remove_vm(old);
  std::get<quota_table>(without->all) = {};  // it may have been raised since the state was saved
  // VMs on different nodes can forward the same port.
  if (std::ranges::none_of(create.spec().ports(), [&](const pb::PortForward& port) {
        return port_conflict(command_context{*without}, {}, port).has_value();
      }))
    create.mutable_restored()->add_insists(pb::VmSpec::kPortsFieldNumber);
  vm.Clear();
  return make_vm(command_context{*without}, create, &backup, vm, answer);
}

}  // namespace

bool redefine_vm(const command_context& w, const pb::BackupReturn& request, pb::Vm& vm,
                 pb::Answer& answer) {
  auto create = request.create();
  if (const auto& name = create.spec().name();
      name != vm.spec().name() &&
      !(free_name(w, create.spec(), answer) &&
        rename_former_vm(w, *w.vms_and_nodes.vm(vm_id{vm.id()}), name, answer)))
    return false;
  const auto old = w.vms_and_nodes.vm(vm_id{vm.id()});
  add_unrecorded_settings(w, *old, request.image(), *create.mutable_restored());
  if (!make_vm_of_backup(w, create, request.image(), vm_id{old->id()}, vm, answer)) return false;
  continue_record(*old, vm);
  return true;
}

bool prepare_former_vm(const command_context& w, const pb::BackupReturn& request, pb::Vm& vm,
                       pb::Answer& answer) {
  if (request.former().vm() == 0 && request.former().redefines()) {
    if (!free_name(w, request.create().spec(), answer) ||
        !make_vm_of_backup(w, request.create(), request.image(), {}, vm, answer))
      return false;
    vm.set_id(w.tables.next_vm_id++);
    return true;
  }
  const auto& wanted = request.create().spec();
  const auto old = w.vms_and_nodes.vm(vm_id{request.former().vm()});
  if (!old || old->spec().tenant() != wanted.tenant()) {
    no_such_vm(answer, wanted.tenant(), wanted.name());
    return false;
  }
  if (!is_left_behind(*old)) {
    refuse(answer, errc::already_exists, vm_label(*old) + " has its disks again");
    return false;
  }
  if (!has_no_files_left(w.vms_and_nodes, *old)) {
    refuse(answer, errc::invalid_state,
           "a node is still looking for the disks of " + vm_label(*old), "run the command again");
    return false;
  }
  if (!check_is_mounted(plan_rescue(w.vms_and_nodes.inventory(), *old), *old, answer)) return false;
  vm = *old;
  detach_missing_disks(w, request, vm, answer);
  stop_without_files(w, vm);
  w.vms_and_nodes.put_vm(vm);
  return request.former().redefines() ? redefine_vm(w, request, vm, answer)
                                      : adapt_to_new_hosts(w, request.image(), vm, answer);
}

pb::NamedDisk take_former_disk(const command_context& w, const std::string& tenant,
                               const std::string& name) {
  auto& all = w.vms_and_nodes;
  pb::NamedDisk out;
  if (const auto* detached = all.detached_disks().find(disk_key(tenant, name))) {
    if (!has_no_files_left(all, as_vm(*detached))) return out;
    out = *detached;
    all.remove_disk(out.key());
  } else if (const auto user = all.vm_with_disk(tenant, name);
             user && user->spec().name() != name && has_no_files_left(all, *user)) {
    pb::Vm without = *user;
    out = remove_disk_from_vm(without, index_of_disk(without, name), w.time_ms);
    emit_event(without, w.now(), make_reason(reason::GAVE_DISK, {}, {name}));
    all.put_vm(std::move(without));
  }
  keep_lost_disk(w, as_vm(out), out.disk());
  return out;
}

void blank_disk(const command_context& w, pb::Disk& disk) {
  pb::Disk out;
  out.set_id(derive_disk_id(w.applied, w.time_ms, disk.id()));
  out.set_name(disk.name());
  out.set_bytes(disk.bytes());
  out.set_pool(disk.pool());
  out.set_lineage(disk.lineage());
  copy_disk_settings(w, disk, out);
  if (disk.has_meta()) *out.mutable_meta() = disk.meta();
  disk = std::move(out);
}

}  // namespace blixard::state
