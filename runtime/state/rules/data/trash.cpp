// See trash.hpp.
#include "runtime/state/rules/data/trash.hpp"

#include <algorithm>
#include <map>
#include <memory>
#include <utility>

#include "messages/domain/levels.hpp"
#include "messages/domain/pci_layout.hpp"
#include "messages/domain/trash.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/rules/cluster/events.hpp"
#include "runtime/state/rules/cluster/settings.hpp"
#include "runtime/state/rules/data/disk_attachment.hpp"
#include "runtime/state/rules/vm/firmware.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/tables/required_permissions.hpp"

namespace blixard::state {
namespace {

constexpr std::string_view disk_key_prefix = "1-";  // key prefix of VMs that have disks

trash_table& trash_of(const command_context& w) { return std::get<trash_table>(w.tables.all); }
const trash_table& trash_of(const machine::tables& t) { return std::get<trash_table>(t.all); }

std::uint32_t keep_deleted_seconds(const machine::tables& t) {
  const auto& all = settings_of(t);
  return all.has_keep_deleted_seconds() ? all.keep_deleted_seconds() : default_keep_deleted_seconds;
}

std::string twenty_digits(std::uint64_t n) {
  const auto digits = std::to_string(n);
  return std::string(20 - digits.size(), '0') + digits;
}

/// Keys sort VMs without a disk first, and then the oldest first.
std::string trash_key(const pb::Vm& vm, log_index at) {
  return std::string{vm.disks().empty() ? "0-" : disk_key_prefix} + twenty_digits(at.value()) +
         "-" + twenty_digits(vm.id());
}

std::vector<node_id> nodes_with_replicas(const pb::Vm& vm) {
  std::vector<node_id> out;
  if (vm.disks().empty()) return out;
  for (const auto& replica : vm.disks(0).copies()) out.emplace_back(replica.node());
  return out;
}

/// Builds the trash entry: the VM without its secrets and without the disks that outlive it.
pb::DeletedVm record_of(const command_context& w, const pb::Vm& deleted) {
  pb::DeletedVm out;
  auto& vm = *out.mutable_vm();
  vm = deleted;
  if (w.level() >= pci_layout_level && vm.disks_size() > 1)
    *vm.mutable_layout() = pci_layout_of(deleted);  // it may return without some of them
  for (const auto& disk : deleted.disks()) {
    if (!disk_outlives_vm(deleted, disk)) continue;
    auto& attached = *out.add_attached();
    attached.set_id(disk.id());
    attached.set_name(disk.name());
    (void)remove_disk_from_vm(vm, index_of_disk(vm, disk.name()), w.time_ms);
  }
  const auto& spec = vm.spec();
  if (!spec.first_boot().user_data().empty()) out.add_secrets("--user-data");
  if (!spec.first_boot().password_hash().empty()) out.add_secrets("--password-hash");
  if (!spec.process().env().empty() || !vm.next().process().env().empty()) out.add_secrets("--env");
  redact_secrets(vm);
  vm.clear_runs_as();
  vm.clear_verifying();
  vm.clear_resync_node();
  out.set_key(trash_key(vm, w.applied));
  out.set_deleted_ms(w.time_ms);
  out.set_deleted_index(w.applied.value());
  return out;
}

/// Builds the entry for pb::Node.trash, which is the same on every node with a replica.
pb::TrashedFiles trashed_files(const pb::DeletedVm& deleted) {
  const auto& vm = deleted.vm();
  const auto ids = file_ids(vm);  // the work directory's id first, then the disks' ids
  pb::TrashedFiles out;
  out.set_key(deleted.key());
  out.set_vm(vm.id());
  out.set_held(vm.trashing().held());
  if (vm.trashing().folder()) out.set_folder(ids.front());
  std::size_t next = 1;
  for (const auto& disk : vm.disks()) {
    if (!disk.image().empty()) continue;
    const auto& id = ids[next++];
    out.add_disks(id);
    if (!disk.format().empty()) out.add_needed(vm.backend() == pb::BACKEND_PROCESS ? ids[0] : id);
  }
  return out;
}

/// Removes a VM from the trash permanently. If `deletes_files` is false, its files stay on the
/// nodes as set-aside files.
void discard(const command_context& w, const std::string& key, reason why,
             bool deletes_files = true) {
  const pb::DeletedVm deleted = *trash_of(w).find(key);
  const auto& vm = deleted.vm();
  if (!injected(bug::trash_outlives_files)) remove_from_trash(w, deleted.key());
  emit_event(w, {"vm", vm.spec().tenant(), vm.spec().name()}, std::move(why));
  if (!deletes_files) return;
  auto ids = file_ids(vm);
  // The work directory was deleted with the VM, and a VM restored from a backup may now have its
  // id.
  if (!vm.trashing().folder()) ids.erase(ids.begin());
  removal_lists removals;
  for (const auto node : nodes_with_files(vm)) removals[node] = ids;
  request_removals(w.vms_and_nodes, removals);
}

/// Discards the entry `key`, because the cluster's or a node's trash is full.
void evict_from_trash(const command_context& w, const std::string& key) {
  const auto* oldest = trash_of(w).find(key);
  if (oldest != nullptr)
    discard(w, key, make_reason(reason::TRASH_MADE_ROOM), !oldest->vm().trashing().held());
}

void add_to_node_trash(const command_context& w, node_id id, pb::TrashedFiles files) {
  auto& all = w.vms_and_nodes;
  if (const auto full = all.node(id); full->trash_size() >= node_trash_max)
    evict_from_trash(w, full->trash(0).key());
  pb::Node node = *all.node(id);
  // A node that is up had the VM's files a moment ago, so assume that they exist.
  if (all.is_present(id)) files.set_seen(pb::TrashedFiles::THERE);
  *node.add_trash() = std::move(files);
  all.put_node(std::move(node));
}

void remove_from_node_trash(const command_context& w, node_id id, const std::string& key) {
  const auto old = w.vms_and_nodes.node(id);
  if (!old) return;
  pb::Node node = *old;
  auto& listed = *node.mutable_trash();
  listed.erase(std::remove_if(listed.begin(), listed.end(),
                              [&](const auto& files) { return files.key() == key; }),
               listed.end());
  w.vms_and_nodes.put_node(std::move(node));
}

// ---------------------------------------------------------------- commands, queries

void delete_from_trash(const command_context& w, const pb::TrashRef& which, pb::Answer& answer) {
  const auto* deleted = find_deleted(w.tables, which, answer);
  if (deleted == nullptr) return;
  discard(w, deleted->key(), make_reason(reason::TRASH_DELETED));
  answer.mutable_done();
}

/// The key identifies one deletion, so a delayed entry cannot expire a later one.
void expire(const command_context& w, const pb::TrashExpire& request, pb::Answer& answer) {
  const auto* deleted = trash_of(w).find(request.key());
  if (deleted == nullptr) return refuse(answer, errc::not_found, "the VM is not in the trash");
  const auto until_ms = kept_until_ms(*deleted);
  // The leader measures the retention time on its monotonic clock (housekeeping_controller.hpp).
  const bool is_early = w.level() < clock_steps_level && w.time_ms < until_ms;
  if (until_ms == 0 || (request.room() == 0 && is_early))
    return refuse(answer, errc::invalid_state,
                  "the VM's retention time in the trash has not expired");
  discard(w, request.key(),
          request.room() == 0 ? make_reason(reason::TRASH_EXPIRED)
                              : make_reason(reason::TRASH_MADE_ROOM, {request.room()}));
  answer.mutable_done();
}

std::unique_ptr<listing> list_deleted(const machine::tables& t, const pb::Query& query,
                                      const list_options& options) {
  return std::make_unique<named_listing<trash_table, pb::TrashItems>>(
      pb::Answer::kTrashFieldNumber, trash_of(t), query.trash_list().limit(),
      query.trash_list().after(),
      [caller = options.caller_permissions,
       nodes = t.vms_and_nodes.publish()](const trash_table::item& i) {
        if (!caller.sees(i.message->vm().spec().tenant())) return std::string{};
        pb::DeletedVm shown = *i.message;
        shown.mutable_vm()->clear_events();
        show_removed_replicas(*nodes, *shown.mutable_vm());
        for (const auto node : ready_nodes(*nodes, shown)) shown.add_ready(node);
        return shown.SerializeAsString();
      });
}

}  // namespace

void decide_trashing(const command_context& w, const pb::VmAction& how, pb::Vm& vm) {
  const auto seconds = keep_deleted_seconds(w.tables);
  // With --keep-disk no data is lost, and the VM could not be undeleted with its disks.
  if (w.level() < trash_level || how.now() || how.keep_disks() || seconds == 0) return;
  send_to_trash(vm);
  vm.mutable_trashing()->set_seconds(seconds);
  if (const auto& who = w.tables.who; !who.name().empty() || who.node() != 0)
    vm.mutable_trashing()->set_by(name_of(who));
}

void send_to_trash(pb::Vm& vm) {
  auto& trashing = *vm.mutable_trashing();
  // Keep the work directory if a process has its data there, or if it records which files of the
  // user's --disk-image the node may open.
  const bool is_qemu = vm.backend() == pb::BACKEND_QEMU || vm.spec().backend() == pb::BACKEND_QEMU;
  trashing.set_folder(!is_qemu ? has_own_disk(vm) : !vm.spec().qemu().disk_image().empty());
}

void supersede(const command_context& w, const pb::Vm& vm) {
  auto& trash = trash_of(w);
  std::vector<pb::DeletedVm> earlier;
  // If neither VM has a disk, confusing them cannot restore the wrong data.
  const auto from = has_any_disk(vm) ? std::string_view{} : disk_key_prefix;
  trash.items().for_each_from(from, [&](const trash_table::item& i) {
    const auto& spec = i.message->vm().spec();
    if (spec.name() == vm.spec().name() && spec.tenant() == vm.spec().tenant() &&
        !i.message->superseded())
      earlier.push_back(*i.message);
    return true;
  });
  for (auto& deleted : earlier) {
    deleted.set_superseded(true);
    trash.put(std::move(deleted));
  }
}

void put_into_trash(const command_context& w, const pb::Vm& vm, node_id clean,
                    removal_lists& removals) {
  auto& trash = trash_of(w);
  if (trash.items().size() >= trash_max) {
    std::string first;
    trash.items().for_each_from(std::string_view{}, [&](const trash_table::item& i) {
      first = i.message->key();
      return false;
    });
    // A VM without a disk never displaces one that has a disk.
    if (!has_any_disk(vm) && !trash.find(first)->vm().disks().empty())
      return add_removals(vm, clean, removals);
    evict_from_trash(w, first);
  }
  auto deleted = record_of(w, vm);
  const auto files = trashed_files(deleted);
  const auto directory = file_ids(vm).front();
  for (const auto node : nodes_with_files(vm, clean))
    if (!vm.trashing().folder() || replica_on(deleted.vm(), node) == nullptr)
      removals[node].push_back(directory);
  if (injected(bug::trash_keeps_nothing)) add_removals(vm, {}, removals);
  for (const auto node : nodes_with_replicas(deleted.vm())) add_to_node_trash(w, node, files);
  trash.put(std::move(deleted));
}

void remove_from_trash(const command_context& w, const std::string& key) {
  for (const auto id : nodes_with_replicas(trash_of(w).find(key)->vm()))
    remove_from_node_trash(w, id, key);
  trash_of(w).erase(key);
}

pb::Vm as_stopped_vm(const pb::DeletedVm& deleted) {
  pb::Vm out = deleted.vm();
  out.set_desired(pb::DESIRED_STOPPED);
  out.set_phase(pb::PHASE_STOPPED);
  out.clear_node();
  out.clear_move_to();
  return out;
}

void store_trashed_replicas(const command_context& w, const std::string& key, const pb::Vm& vm) {
  pb::DeletedVm deleted = *trash_of(w).find(key);
  const pb::Vm before = deleted.vm();
  *deleted.mutable_vm()->mutable_disks() = vm.disks();
  deleted.mutable_vm()->set_copies_generation(vm.copies_generation());
  deleted.mutable_vm()->set_resync_node(vm.resync_node());
  for (const auto id : nodes_with_replicas(before))
    if (replica_on(vm, id) == nullptr) remove_from_node_trash(w, id, key);
  for (const auto id : nodes_with_replicas(vm)) {
    pb::Node node = *w.vms_and_nodes.node(id);
    auto& listed = *node.mutable_trash();
    auto at = std::ranges::find(listed, key, &pb::TrashedFiles::key) - listed.begin();
    if (at == listed.size()) {  // keep the oldest first
      at = std::ranges::count_if(listed, [&](const auto& files) { return files.key() < key; });
      *listed.Add() = trashed_files(deleted);
      std::rotate(listed.pointer_begin() + at, listed.pointer_end() - 1, listed.pointer_end());
    }
    if (is_in_sync_on(vm, id) && !is_in_sync_on(before, id))
      listed[static_cast<int>(at)].set_seen(pb::TrashedFiles::THERE);
    w.vms_and_nodes.put_node(std::move(node));  // even if unchanged: this notifies the node
  }
  trash_of(w).put(std::move(deleted));
}

const pb::DeletedVm* find_deleted(const machine::tables& t, const pb::TrashRef& which,
                                  pb::Answer& answer) {
  const auto tenant = tenant_or_default(which.tenant());
  const auto matches = [&](const pb::Vm& vm) {
    return vm.spec().name() == which.name() && vm.spec().tenant() == tenant &&
           (which.vm() == 0 || which.vm() == vm.id());
  };
  // A VM that is still being deleted is the most recent one. Do not pick an older VM instead.
  const auto live_vm = t.vms_and_nodes.vm(tenant, which.name());
  if (live_vm && live_vm->desired() == pb::DESIRED_DELETED && matches(*live_vm)) {
    refuse(answer, errc::invalid_state, "VM " + quote(which.name()) + " is still shutting down",
           "`wait vm " + which.name() + " --for deleted` first");
    return nullptr;
  }
  const pb::DeletedVm* last = nullptr;
  trash_of(t).items().for_each([&](const trash_table::item& i) {
    const bool is_later = last == nullptr || last->deleted_index() < i.message->deleted_index();
    if (is_later && matches(i.message->vm())) last = i.message.get();
  });
  if (last != nullptr && last->superseded() && which.vm() == 0) {
    refuse(answer, errc::invalid_state,
           "the last VM called " + quote(which.name()) +
               " is not in the trash: the trash has only an earlier VM with that name",
           "`trash list` shows when that VM was deleted; --id " + std::to_string(last->vm().id()) +
               " selects it");
    return nullptr;
  }
  if (last != nullptr) return last;
  std::string what = "there is no VM " + quote(which.name());
  if (which.vm() != 0) what += " with the id " + std::to_string(which.vm());
  if (tenant != tenant_or_default({})) what += " of tenant " + quote(tenant);
  refuse(answer, errc::not_found, what + " in the trash", "see `trash list`");
  return nullptr;
}

const pb::DeletedVm* deleted_with_files(const machine::tables& t, std::string_view id) {
  const pb::DeletedVm* found = nullptr;
  trash_of(t).items().for_each([&](const trash_table::item& i) {
    const auto& vm = i.message->vm();
    const auto has_id = [&](const pb::Disk& disk) { return disk.id() == id; };
    if ((vm.trashing().folder() && vm.uuid() == id) || std::ranges::any_of(vm.disks(), has_id))
      found = i.message.get();
  });
  return found;
}

bool is_needed_by_trash(const command_context& w, const pb::Image& image) {
  if (w.level() < trash_keeps_images_level) return false;
  const auto waits_for_image = [&](const pb::Disk& disk) {
    return disk.format().empty() &&
           std::ranges::count(image.files(), disk.base(), &pb::ImageFile::hash) != 0;
  };
  bool found = false;
  trash_of(w).items().for_each([&](const trash_table::item& i) {
    found = found || std::ranges::any_of(i.message->vm().disks(), waits_for_image);
  });
  return found;
}

void list_trash(const machine::tables& t, pb::Node& node) {
  node.clear_trash();
  trash_of(t).items().for_each([&](const trash_table::item& i) {
    if (replica_on(i.message->vm(), node_id{node.id()}) != nullptr)
      *node.add_trash() = trashed_files(*i.message);
  });
}

void apply_trash_report(const pb::NodeFiles& report, pb::Node& node) {
  std::map<std::string_view, const pb::TrashedFiles*> by_key;
  for (const auto& one : report.trash()) by_key[one.key()] = &one;
  for (auto& files : *node.mutable_trash()) {
    const auto it = by_key.find(files.key());
    if (it == by_key.end() || !pb::TrashedFiles::Seen_IsValid(it->second->seen())) continue;
    files.set_seen(it->second->seen());
    files.set_bytes(std::min(it->second->bytes(), spec_limits::disk_max));
    if (!node.pools().empty()) files.set_pooled_bytes(it->second->pooled_bytes());
  }
}

pb::TrashedFiles::Seen files_status_on(const inventory& in, const pb::DeletedVm& deleted,
                                       node_id node) {
  const auto* n = in.find(node);
  if (n == nullptr || !is_healthy(*n->info)) return pb::TrashedFiles::UNSEEN;
  const auto& listed = n->info->trash();
  const auto it = std::ranges::find(listed, deleted.key(), &pb::TrashedFiles::key);
  return it == listed.end() ? pb::TrashedFiles::UNSEEN : it->seen();
}

std::vector<std::uint64_t> ready_nodes(const inventory& in, const pb::DeletedVm& deleted) {
  auto out = locations_of(deleted.vm(), in.level);
  std::erase_if(out, [&](std::uint64_t location) {
    return files_status_on(in, deleted, node_id{location}) != pb::TrashedFiles::THERE;
  });
  return out;
}

std::vector<std::shared_ptr<const pb::DeletedVm>> machine::trash_after(const std::string& after,
                                                                       std::size_t max) const {
  std::vector<std::shared_ptr<const pb::DeletedVm>> out;
  trash_of(*t_).items().for_each_from(std::string_view{after}, [&](const trash_table::item& i) {
    if (i.message->key() != after) out.push_back(i.message);
    return out.size() < max;
  });
  return out;
}

std::vector<std::shared_ptr<const pb::DeletedVm>> machine::trash_on(node_id node) const {
  std::vector<std::shared_ptr<const pb::DeletedVm>> out;
  if (const auto known = t_->vms_and_nodes.node(node))
    for (const auto& files : known->trash())
      if (const auto* item = trash_of(*t_).items().find(std::string_view{files.key()}))
        out.push_back(item->message);
  return out;
}

const rule_set& trash_rules() {
  using c = pb::Command;
  static const rule_set trash{
      .commands = {{c::kVmUndeleteFieldNumber, trash_level, proposer::client,
                    size_check::not_needed, replica_effect::adopt, data_flow::within_tenant,
                    needs::vm_undelete, run<&c::vm_undelete, undelete_vm>},
                   {c::kTrashDeleteFieldNumber, trash_level, proposer::client,
                    size_check::not_needed, replica_effect::remove, data_flow::none,
                    needs::tenant_operator, run<&c::trash_delete, delete_from_trash>},
                   {c::kTrashExpireFieldNumber, trash_level, proposer::node, size_check::not_needed,
                    replica_effect::remove, data_flow::none, needs::nodes_only,
                    run<&c::trash_expire, expire>}},
      .queries = {{.field = pb::Query::kTrashListFieldNumber,
                   .needs = needs::any_role,
                   .list = list_deleted}}};
  return trash;
}

}  // namespace blixard::state
