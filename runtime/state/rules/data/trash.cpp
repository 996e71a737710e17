// See trash.hpp.
#include "runtime/state/rules/data/trash.hpp"

#include <algorithm>
#include <map>
#include <memory>
#include <utility>

#include "messages/domain/levels.hpp"
#include "messages/domain/pci_layout.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/trash.hpp"
#include "messages/domain/vm_job.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/feasibility.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/rules/cluster/events.hpp"
#include "runtime/state/rules/cluster/settings.hpp"
#include "runtime/state/rules/data/disk_attachment.hpp"
#include "runtime/state/rules/data/rollback.hpp"
#include "runtime/state/rules/vm/firmware.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/tables/dry_run.hpp"
#include "runtime/state/tables/required_permissions.hpp"

namespace blixard::state {
namespace {

constexpr std::string_view disk_key_prefix = "1-";  // key prefix of VMs that have disks
constexpr std::int64_t purge_problem_min_ms = 86'400'000;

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

/// Returns the pool that has the disk's files on the node.
const std::string& pool_of_files(const pb::Disk& disk, const pb::Node& node) {
  const auto* replica = replica_on(disk.copies(), node_id{node.id()});
  return replica != nullptr && replica->has_move() ? replica->move().from() : disk.pool();
}

/// Only the VM's own disk can be large. Unless the VM is a process, whose files are not in
/// a pool's usage, it has no more data than all disks in that pool together. That usage is a few
/// seconds old; an estimate that is too low admits a disk, but purges nothing.
void estimate_size(const pb::Vm& vm, const pb::Node& node, pb::TrashedFiles& files) {
  for (const auto& disk : vm.disks()) {
    if (!disk.name().empty() || !disk.image().empty()) continue;
    files.set_pool(pool_of_files(disk, node));
    const auto* pool = vm.backend() == pb::BACKEND_PROCESS ? nullptr : pool_on(node, files.pool());
    if (!disk.format().empty())
      files.set_expected_bytes(std::min(disk.bytes(), pool ? pool->used_bytes() : disk.bytes()));
  }
}

/// Builds the entry for pb::Node.trash.
pb::TrashedFiles trashed_files(const pb::DeletedVm& deleted, const pb::Node& node,
                               std::uint32_t level) {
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
  if (level >= trash_promise_level) estimate_size(vm, node, out);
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

/// Records the loss for the problem trash.purged_early, which lasts as long as the VM would have
/// stayed, and at least a day.
void record_early_purge(const command_context& w, const pb::DeletedVm& deleted, node_id on,
                        bool is_for_limit) {
  const auto old = w.vms_and_nodes.node(on);
  if (w.level() < trash_promise_level || !old) return;
  pb::EarlyPurge purge;
  purge.set_tenant(deleted.vm().spec().tenant());
  purge.set_name(deleted.vm().spec().name());
  purge.set_time_ms(w.time_ms);
  purge.set_until_ms(std::max(kept_until_ms(deleted), w.time_ms + purge_problem_min_ms));
  purge.set_is_for_limit(is_for_limit);
  pb::Node node = *old;
  node.clear_purges();
  for (const auto& before : old->purges()) {
    if (before.until_ms() <= w.time_ms) continue;
    if (before.tenant() == purge.tenant())
      purge.set_earlier(before.earlier() + 1);
    else
      *node.add_purges() = before;
  }
  if (node.purges_size() >= early_purges_max) node.mutable_purges()->DeleteSubrange(0, 1);
  *node.add_purges() = std::move(purge);
  w.vms_and_nodes.put_node(std::move(node));
}

using trash_entries = std::vector<const pb::DeletedVm*>;

/// Chooses the entry that makes room for `vm` (trash_max). `all` is in the order of eviction.
/// Returns null for a VM without a disk if all entries have one.
const pb::DeletedVm* entry_to_evict(const command_context& w, const pb::Vm& vm, trash_entries all) {
  const auto has_disks = [](const pb::DeletedVm* one) { return !one->vm().disks().empty(); };
  if (!has_any_disk(vm) || !std::ranges::all_of(all, has_disks)) std::erase_if(all, has_disks);
  if (all.empty()) return nullptr;
  if (w.level() < trash_promise_level) return all.front();
  const auto tenant_of_entry = [](const pb::DeletedVm* deleted) -> std::string_view {
    return deleted->vm().spec().tenant();
  };
  std::map<std::string_view, std::size_t> counts;
  for (const auto* deleted : all) ++counts[tenant_of_entry(deleted)];
  if (counts.contains(vm.spec().tenant()))
    return *std::ranges::find(all, std::string_view{vm.spec().tenant()}, tenant_of_entry);
  return std::ranges::max(all, {}, [&](const auto* one) { return counts[tenant_of_entry(one)]; });
}

/// Discards one of the entries, because the cluster's or a node's trash is full. Returns false if
/// `vm` may displace none of them.
bool evict_from_trash(const command_context& w, const pb::Vm& vm, trash_entries all) {
  const auto* chosen = entry_to_evict(w, vm, std::move(all));
  if (chosen == nullptr) return false;
  const bool is_held = chosen->vm().trashing().held();
  if (const auto nodes = nodes_with_replicas(chosen->vm()); !nodes.empty() && !is_held)
    record_early_purge(w, *chosen, nodes.front(), true);
  discard(w, chosen->key(), make_reason(reason::TRASH_MADE_ROOM), !is_held);
  return true;
}

void add_to_node_trash(const command_context& w, node_id id, const pb::DeletedVm& deleted) {
  auto& all = w.vms_and_nodes;
  if (const auto full = all.node(id); full->trash_size() >= node_trash_max) {
    trash_entries there;
    for (const auto& files : full->trash())
      if (const auto* one = trash_of(w).find(files.key())) there.push_back(one);
    evict_from_trash(w, deleted.vm(), std::move(there));
  }
  pb::Node node = *all.node(id);
  auto files = trashed_files(deleted, node, w.level());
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

reason fix_for_trash(node_id node, const reason& why) {
  return because(make_reason(reason::FIX, {node.value(), 0}), why);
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
  if (request.snapshot() != 0 && w.level() >= kept_states_level)
    return expire_kept_state(w, request, answer);
  const auto* deleted = trash_of(w).find(request.key());
  if (deleted == nullptr) return refuse(answer, errc::not_found, "the VM is not in the trash");
  const auto until_ms = kept_until_ms(*deleted);
  // At the levels in between, the leader measured the retention time on its monotonic clock.
  const bool is_early =
      (w.level() < clock_steps_level || w.level() >= one_clock_level) && w.time_ms < until_ms;
  if (until_ms == 0 || (request.room() == 0 && is_early))
    return refuse(answer, errc::invalid_state,
                  "the VM's retention time in the trash has not expired");
  if (request.room() != 0) record_early_purge(w, *deleted, node_id{request.room()}, false);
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

std::string why_trash_cannot_keep(const machine::tables& t, const pb::Vm& vm) {
  for (const auto& disk : vm.disks()) {
    if (!disk.name().empty() || !disk.image().empty() || disk.copies().empty()) continue;
    if (keep_deleted_seconds(t) == 0) return "the trash is off";
    if (vm.has_test()) return "the trash takes no test VMs";
    for (const auto& replica : disk.copies()) {
      const auto node = t.vms_and_nodes.node(node_id{replica.node()});
      const auto* pool =
          node && !node->removed() ? pool_on(*node, pool_of_files(disk, *node)) : nullptr;
      if (pool != nullptr && pool->is_about_to_fill())
        return "pool " + quote(shown_pool(pool->name())) + " on node " +
               std::to_string(replica.node()) + " is too full for the trash to keep it";
    }
  }
  return {};
}

bool check_deletion(const command_context& w, const pb::VmAction& how, const pb::Vm& vm,
                    pb::Answer& answer) {
  const bool has_consent =
      keep_deleted_seconds(w.tables) == 0 || is_job(vm.spec()) || vm.has_test();
  if (w.level() < trash_promise_level || how.now() || how.keep_disks() ||
      vm.desired() == pb::DESIRED_DELETED || (has_consent && !how.trash_only()))
    return true;
  const auto why = why_trash_cannot_keep(w.tables, vm);
  if (why.empty()) return true;
  refuse(answer, errc::invalid_state,
         "deleting " + vm_label(vm) + " would destroy its data, because " + why,
         has_consent ? "without --trash-only, it is deleted anyway"
                     : "free space there first, or delete it permanently with `vm delete " +
                           vm.spec().name() + " --now`");
  return false;
}

bool replicas_spare_trash(const command_context& w, const pb::Vm& vm, node_id first,
                          pb::Decision& verdict) {
  if (w.level() < trash_promise_level || trash_of(w).items().empty() || vm.disks().empty())
    return true;
  const auto& in = w.vms_and_nodes.inventory();
  const auto needs = needs_of(vm.spec(), w.level());
  pb::Vm placed = vm;
  placed.set_node(first.value());
  record_disk_location(placed);
  add_replicas(in, placed, w.time_ms);
  for (const auto node : nodes_with_replicas(placed)) {
    const auto o = trash_objection(in, *in.find(node), needs);
    if (!o) continue;
    verdict.Clear();
    auto& rejected = *verdict.add_rejected();
    rejected.set_node(node.value());
    *rejected.add_why() = trash_reason(*o);
    *verdict.add_fixes() = fix_for_trash(node, rejected.why(0));
    return false;
  }
  return true;
}

bool refuse_for_trash(node_id node, const reason& why, std::uint32_t level, pb::Answer& answer) {
  describe::reasons fixes;
  *fixes.Add() = fix_for_trash(node, why);
  refuse(answer, errc::unplaceable,
         "the disk does not fit on node " + to_string(node) + ": it " +
             describe::sentence_for(why, level),
         describe::fixes_sentence(fixes, level));
  return false;
}

void decide_trashing(const command_context& w, const pb::VmAction& how, pb::Vm& vm) {
  const auto seconds = keep_deleted_seconds(w.tables);
  // With --keep-disk no data is lost, and the VM could not be undeleted with its disks.
  if (w.level() < trash_level || how.now() || how.keep_disks() || seconds == 0) return;
  // A job that cannot stay must not displace the VMs that are there.
  if (w.level() >= trash_promise_level && !why_trash_cannot_keep(w.tables, vm).empty()) return;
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
    trash_entries all;
    trash.items().for_each([&](const trash_table::item& i) { all.push_back(i.message.get()); });
    if (!evict_from_trash(w, vm, std::move(all))) return add_removals(vm, clean, removals);
  }
  auto deleted = record_of(w, vm);
  const auto directory = file_ids(vm).front();
  for (const auto node : nodes_with_files(vm, clean))
    if (!vm.trashing().folder() || replica_on(deleted.vm(), node) == nullptr)
      removals[node].push_back(directory);
  if (injected(bug::trash_keeps_nothing)) add_removals(vm, {}, removals);
  for (const auto node : nodes_with_replicas(deleted.vm())) add_to_node_trash(w, node, deleted);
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
  if (w.level() >= trash_promise_level) {  // a verification precedes the removal of a replica
    deleted.mutable_vm()->clear_verifying();
    if (vm.has_verifying()) *deleted.mutable_vm()->mutable_verifying() = vm.verifying();
    if (vm.has_verified()) *deleted.mutable_vm()->mutable_verified() = vm.verified();
  }
  for (const auto id : nodes_with_replicas(before))
    if (replica_on(vm, id) == nullptr) remove_from_node_trash(w, id, key);
  for (const auto id : nodes_with_replicas(vm)) {
    pb::Node node = *w.vms_and_nodes.node(id);
    auto& listed = *node.mutable_trash();
    auto at = std::ranges::find(listed, key, &pb::TrashedFiles::key) - listed.begin();
    if (at == listed.size()) {  // keep the oldest first
      at = std::ranges::count_if(listed, [&](const auto& files) { return files.key() < key; });
      *listed.Add() = trashed_files(deleted, node, w.level());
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

bool is_needed_by_trash(const machine::tables& t, const pb::Image& image) {
  if (t.level() < trash_keeps_images_level) return false;
  const auto waits_for_image = [&](const pb::Disk& disk) {
    return disk.format().empty() &&
           std::ranges::count(image.files(), disk.base(), &pb::ImageFile::hash) != 0;
  };
  bool found = false;
  trash_of(t).items().for_each([&](const trash_table::item& i) {
    found = found || std::ranges::any_of(i.message->vm().disks(), waits_for_image);
  });
  return found;
}

void list_trash(const machine::tables& t, pb::Node& node) {
  node.clear_trash();
  trash_of(t).items().for_each([&](const trash_table::item& i) {
    if (replica_on(i.message->vm(), node_id{node.id()}) != nullptr)
      *node.add_trash() = trashed_files(*i.message, node, t.level());
  });
}

void carry_over_trash(const machine::tables& t, const pb::Node* old, bool is_update,
                      pb::Node& node) {
  if (old != nullptr && t.level() >= trash_promise_level) *node.mutable_purges() = old->purges();
  if (is_update)
    *node.mutable_trash() = old->trash();
  else if (t.level() >= trash_level)
    list_trash(t, node);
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
