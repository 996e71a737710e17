#include "runtime/state/rules/data/rescue.hpp"

#include <algorithm>
#include <optional>
#include <set>
#include <tuple>
#include <utility>

#include "messages/domain/image_holders.hpp"
#include "messages/domain/newest_replica.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/base/faults/injected_replication_bugs.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/describe/data_safety.hpp"
#include "runtime/state/core/node_names.hpp"
#include "runtime/state/core/replica_gate.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/usability.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/rules/data/images.hpp"
#include "runtime/state/rules/data/rescue_rank.hpp"
#include "runtime/state/rules/data/survey.hpp"

namespace blixard::state {
namespace {

constexpr int given_up_disks_max = 1'000;  // per node; older ones are listed as leftovers only

bool is_out_of_reach(const inventory& in, const pb::Vm& vm, std::uint64_t node) {
  const auto* n = in.find(node_id{node});
  return n == nullptr || !is_healthy(*n->info) ||
         (n->info->removed() && is_newest_replica_unknown(vm));
}

rescue_plan rescue_from(const pb::Node& node, const pb::Vm& vm, rescue_for purpose) {
  rescue_plan out{.node = node_id{node.id()}, .is_older = !is_in_sync_on(vm, node_id{node.id()})};
  for (int i = 0; i < vm.disks_size() && !injected(replication_bug::lost_drive_ignored); ++i) {
    const auto& c = *replica_on(vm.disks(i).copies(), out.node);
    const auto* pool = pool_on(node, c.has_move() ? c.move().from() : vm.disks(i).pool());
    const bool is_shortened = c.file() == pb::FILE_SHORTENED;
    if (c.file() == pb::FILE_MISSING || (pool != nullptr && pool->has_failed()) ||
        (is_shortened && purpose == rescue_for::backup))
      out.lost.push_back(i);
    else if (pool != nullptr && !pool->name().empty() && !is_available(*pool))
      out.unmounted = pool;
    else if (is_shortened)
      out.is_shortened = true;
  }
  return out;
}

rescue_rank rank_of_rescue(const inventory& in, const pb::Vm& vm, const rescue_plan& p) {
  return {.has_system_disk = !std::ranges::contains(p.lost, 0),
          .disks = vm.disks_size() - std::ssize(p.lost),
          .stamp = p.is_older ? replica_on(vm, p.node)->stamp() : rescue_rank::in_sync,
          .is_full_length = !p.is_shortened,
          .is_mounted = p.unmounted == nullptr,
          .is_usable = usability_of(in, vm, p.node) == pb::Disk::USABLE,
          .is_vms_node = p.node.value() == vm.node()};
}

/// A replica stays only if it cannot have anything that the chosen one lacks, or if the files are
/// yet to be compared.
bool is_given_up(const inventory& in, const pb::Vm& vm, const rescue_plan& plan,
                 const pb::Disk::Copy& c) {
  if (c.node() == plan.node.value()) return false;
  if (!plan.lost.empty() || plan.is_shortened) return true;
  if (!plan.is_older) return is_out_of_reach(in, vm, c.node());
  return c.state() != pb::Disk::COPY_OUT || c.stamp() == 0 ||
         c.stamp() >= replica_on(vm, plan.node)->stamp();
}

/// Accepts the in-sync files with any stamp, because there are no better ones.
void trust_files(pb::Vm& vm) {
  for (auto& disk : *vm.mutable_disks())
    for (auto& c : *disk.mutable_copies())
      if (is_in_sync(c)) c.clear_stamp();
}

void renew_disk(const command_context& w, pb::Disk& disk) {
  const auto nodes = disk.copies();
  const auto id = derive_disk_id(w.applied, w.time_ms, disk.id());
  reset_disk(disk, injected(bug::lost_disk_comes_back) ? disk.id() : id);
  disk.clear_format();
  disk.clear_differences();
  disk.clear_has_more_differences();
  for (const auto& c : nodes) add_replica(disk, c.node(), pb::Disk::COPY_IN_SYNC);
}

/// Lists the file even while its node is down. The node's next report replaces that.
void keep_given_up_file(const command_context& w, const pb::Vm& vm, const pb::Disk& disk,
                        const pb::Disk::Copy& c, bool keeps_id) {
  pb::Node node = *w.vms_and_nodes.node(node_id{c.node()});
  // A removed node cannot be told to rename the file, so its record has to remember that.
  if (!keeps_id || (node.removed() && w.level() >= workflows_level)) {
    auto& ids = *node.mutable_survey()->mutable_given_up();
    if (ids.size() >= given_up_disks_max) ids.erase(ids.begin());
    *ids.Add() = disk.id();
  }
  // An incomplete file can be recovered only without its stamp, which a new id voids.
  const bool is_whole =
      was_complete(c) && c.state() != pb::Disk::COPY_REWRITTEN && !has_lost_file(c);
  const auto id = keeps_id || !is_whole ? request_new_id(w, node, disk.id()) : disk.id();
  if (is_whole && !is_healthy(node) && !id.empty() &&
      std::cmp_less(node.kept_size(), limits::kept_files_max)) {
    auto& kept = *node.add_kept();
    kept.set_id(id);
    kept.set_vm(vm.spec().name());
    kept.set_tenant(vm.spec().tenant());
    kept.set_bytes(disk.bytes());
    kept.set_disk(true);
  }
  w.vms_and_nodes.put_node(std::move(node));
}

/// Returns the nodes that may still have something.
std::set<std::uint64_t> keep_given_up_files(const command_context& w, const pb::Vm& before,
                                            const pb::Vm& after) {
  std::set<std::uint64_t> out;
  for (int i = 0; i < before.disks_size(); ++i) {
    const auto& disk = before.disks(i);
    const bool keeps_id = after.disks(i).id() == disk.id();
    for (const auto& c : disk.copies()) {
      const auto* now = replica_on(after.disks(i).copies(), node_id{c.node()});
      if (keeps_id && (disk.has_survey() || (now != nullptr && now->placed() == c.placed()) ||
                       injected(replication_bug::kept_copy_overwritten)))
        continue;
      keep_given_up_file(w, before, disk, c, keeps_id);
      if (c.file() != pb::FILE_MISSING && was_complete(c)) out.insert(c.node());
    }
  }
  return out;
}

}  // namespace

pb::Rescue::Item rescued_disk(const pb::Vm& before, const pb::Vm& after, int index,
                              rescue_for purpose) {
  const auto& old = before.disks(index);
  const auto& disk = after.disks(index);
  pb::Rescue::Item out;
  out.set_name(disk.name().empty() ? after.spec().name() : disk.name());
  if (purpose == rescue_for::backup && disk.id() != old.id() && !disk.format().empty()) {
    out.set_source(pb::Rescue::BACKUP);
    return out;
  }
  if (disk.copies().empty() || disk.base() != old.base() ||
      (disk.id() != old.id() && disk.format().empty())) {
    out.set_source(disk.base().empty()             ? pb::Rescue::EMPTY
                   : purpose == rescue_for::backup ? pb::Rescue::BACKUP
                                                   : pb::Rescue::IMAGE);
    return out;
  }
  out.set_node(after.node() == 0 && after.reserves_only_disks()
                   ? std::ranges::find_if(disk.copies(), is_in_sync)->node()
                   : reserved_node_of(after).value());
  if (disk.format().empty() && !disk.base().empty()) {  // it awaits a rollback, or its first start
    out.set_source(pb::Rescue::IMAGE);
    return out;
  }
  const auto* was = replica_on(old.copies(), node_id{out.node()});
  if (was != nullptr && was->file() == pb::FILE_SHORTENED)
    out.set_source(pb::Rescue::SHORTENED);
  else if (was == nullptr || is_newest_replica_unknown(before))
    out.set_source(pb::Rescue::NEWEST);
  else if (!is_in_sync(*was))
    out.set_source(pb::Rescue::OLDER);
  if (out.source() != pb::Rescue::NEWEST && !is_in_sync(*was)) out.set_as_of_ms(was->since_ms());
  return out;
}

bool can_be_rescued(const pb::Vm& vm, std::uint32_t level) {
  return level >= rescue_level && can_be_replicated(vm) && !vm.disks(0).copies().empty();
}

rescue_plan plan_rescue(const inventory& in, const pb::Vm& vm, rescue_for purpose) {
  rescue_plan best;
  for (int i = 0; i < vm.disks_size(); ++i) best.lost.push_back(i);
  bool has_unseen = false;
  for (const auto& c : vm.disks(0).copies()) {
    const bool is_away = is_out_of_reach(in, vm, c.node());
    has_unseen = has_unseen || (is_away && is_in_sync(c));
    const bool may_be_used = purpose == rescue_for::start
                                 ? was_complete(c) && may_take_step(c.state(), replica_step::rescue)
                                 : is_in_sync(c);
    if (is_away || !may_be_used) continue;
    auto one = rescue_from(*in.find(node_id{c.node()})->info, vm, purpose);
    if (one.unmounted != nullptr && is_surveyed(vm)) return one;  // it may be the newest
    if (std::ssize(one.lost) == vm.disks_size() ||
        (!one.lost.empty() && injected(replication_bug::healthy_disks_reset)))
      continue;
    if (!best.node || rank_of_rescue(in, vm, one) > rank_of_rescue(in, vm, best))
      best = std::move(one);
  }
  best.skips_unseen = has_unseen && is_newest_replica_unknown(vm);
  return best;
}

bool check_is_mounted(const rescue_plan& plan, const pb::Vm& vm, pb::Answer& answer) {
  const auto* pool = plan.unmounted;
  if (pool == nullptr) return true;
  const auto node = to_string(plan.node);
  refuse(answer, errc::invalid_state,
         "the disks of " + vm_label(vm) + " are not lost: pool " + quote(pool->name()) +
             " is only unavailable on node " + node,
         "mount its file system; if its drive is lost, replace it and run `pool add " +
             pool->name() + " DIRECTORY --node " + node + " --replace` first");
  return false;
}

bool rescue_disks(const command_context& w, const rescue_plan& plan, pb::Vm& vm,
                  pb::Answer& answer) {
  if (!check_is_mounted(plan, vm, answer)) return false;
  if (!plan.loses_data()) {
    if (is_newest_replica_unknown(vm)) trust_files(vm);
    replace_missing_bases(w, vm);
    return true;
  }
  if (vm.node() != 0) leave_files(vm, false);
  vm.set_node(0);
  std::set<std::uint64_t> nodes;
  for (const auto& c : vm.disks(0).copies())
    if (is_given_up(w.vms_and_nodes.inventory(), vm, plan, c)) nodes.insert(c.node());
  for (const auto node : nodes) remember_trace(vm, node);
  // A file can have the stamp of the next generation, for a change that was never applied.
  vm.set_copies_generation(vm.copies_generation() + 2);
  for (auto& disk : *vm.mutable_disks()) {
    forget_replicas(disk, [&](std::uint64_t node) { return nodes.contains(node); });
    disk.mutable_origin()->clear_newest();
    disk.mutable_origin()->set_resumed(vm.copies_generation());
    for (auto& c : *disk.mutable_copies()) {
      if (c.node() != plan.node.value()) continue;
      set_replica_state(c, replica_step::rescue, w.time_ms);
      if (c.file() == pb::FILE_SHORTENED) c.set_file(pb::FILE_ACCEPTED);
    }
  }
  if (plan.is_older || plan.is_shortened) trust_files(vm);
  for (const int i : plan.lost) renew_disk(w, *vm.mutable_disks(i));
  if (!plan.lost.empty() && std::ranges::none_of(vm.disks(), &pb::Disk::differs))
    vm.clear_verified();  // any damage that it lists has gone with those disks
  if (!plan.node) vm.clear_disks_opener();
  replace_missing_bases(w, vm);
  return true;
}

pb::Rescue conclude_rescue(const command_context& w, const pb::Vm& before, pb::Vm& after,
                           rescue_for purpose) {
  pb::Rescue out;
  for (const auto node : keep_given_up_files(w, before, after)) out.add_kept_on(node);
  const auto& in = w.vms_and_nodes.inventory();
  // Its new replicas were placed before the gate knew of those files.
  if (after.node() != 0 && !is_surveyed(before)) {
    const pb::Vm placed = after;
    for (auto& disk : *after.mutable_disks())
      forget_replicas(disk, [&](std::uint64_t node) {
        const auto& c = *replica_on(placed, node_id{node});
        return !is_in_sync(c) && c.placed() > before.copies_generation();
      });
    add_replicas(in, after, w.time_ms);
  }
  std::optional<std::int64_t> oldest_ms;
  for (int i = 0; i < after.disks_size(); ++i) {
    const auto& item = *out.add_disks() = rescued_disk(before, after, i, purpose);
    if (item.source() == pb::Rescue::CURRENT || purpose == rescue_for::backup) continue;
    oldest_ms = std::min(oldest_ms.value_or(INT64_MAX), item.as_of_ms());
    emit_event(after, w.now(),
               make_reason(reason::DISK_RESCUED,
                           {static_cast<std::uint64_t>(item.source()), item.node(),
                            static_cast<std::uint64_t>(item.as_of_ms())},
                           {item.name()}));
  }
  if (const auto& all = w.tables.all; oldest_ms)
    find_restore_points(in,
                        {std::get<image_table>(all), std::get<policy_table>(all),
                         std::get<coverage_table>(all).frozen()},
                        after, *oldest_ms, out);
  return out;
}

void explain_rescue(const inventory& in, pb::Answer& answer) {
  const auto& done = answer.rescue();
  const auto names = names_of(in);
  const auto& spec = answer.vm().spec();
  const auto vm = (spec.tenant() == default_tenant ? "" : spec.tenant() + "/") + spec.name();
  for (const auto& disk : done.disks())
    answer.add_warnings(describe::rescue_text(disk, "node " + names(disk.node())));
  for (const auto node : done.kept_on())
    answer.add_warnings("the files on node " + names(node) +
                        " are kept: `problem list` shows them when they turn up");
  if (done.backup_ms() != 0)
    answer.add_warnings("the backup of " + format_utc(done.backup_ms()) +
                        " may be newer: `backup restore --vm " + vm +
                        " --replace` gives it to the stopped VM");
  if (!done.snapshot().empty())
    answer.add_warnings("the snapshot of " + format_utc(done.snapshot_ms()) +
                        " may be newer: `snapshot restore " + done.snapshot() +
                        "` gives it to the stopped VM");
}

void keep_lost_disk(const command_context& w, const pb::Vm& vm, const pb::Disk& disk) {
  for (const auto& c : disk.copies()) keep_given_up_file(w, vm, disk, c, false);
}

void find_restore_points(const inventory& in, const restore_points& all, const pb::Vm& vm,
                         std::int64_t since_ms, pb::Rescue& out) {
  const auto can_be_read = [&](const pb::ImageFile& file) {
    return std::ranges::any_of(file.nodes(), [&](std::uint64_t node) {
      if (is_out_of_reach(in, vm, node)) return false;
      const auto* pool = pool_on(*in.find(node_id{node})->info, file.pool());
      return pool == nullptr || pool->problem().empty();
    });
  };
  all.images.items().for_each([&](const image_table::item& i) {
    const pb::Image& image = *i.message;
    if (image.source().vm_id() != vm.id() || image.passing() || is_damaged(image) ||
        image.source().has_kept() ||  // the VM has abandoned that state
        image.created_ms() <= std::max(since_ms, out.snapshot_ms()) ||
        !std::ranges::all_of(image.files(), can_be_read))
      return;
    out.set_snapshot(image.name());
    out.set_snapshot_ms(image.created_ms());
  });
  all.policies.items().for_each([&](const policy_table::item& i) {
    const auto key = cover_key(key_of_policy(*i.message), vm.id());
    const auto* row = all.covers.items.find(std::string_view{key});
    if (row != nullptr && i.message->action() == pb::Policy::BACKUP &&
        row->message->good_ms() > std::max(since_ms, out.backup_ms()))
      out.set_backup_ms(row->message->good_ms());
  });
}

}  // namespace blixard::state
