// Finds lost disks and kept copies, and the advice that leads from a problem with a disk to a
// running VM (problems.hpp). Advice that loses nothing comes first.
#include <algorithm>
#include <iterator>
#include <string>
#include <utility>

#include "messages/domain/newest_replica.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/domain/vm_stops.hpp"
#include "messages/uuid.hpp"
#include "runtime/base/text/derived_name.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/state/core/replica_gate.hpp"
#include "runtime/state/core/usability.hpp"
#include "runtime/state/rules/cluster/problem_search.hpp"
#include "runtime/state/rules/data/rescue.hpp"
#include "runtime/state/rules/data/survey.hpp"

namespace blixard::state {
namespace {

/// Looking for snapshots costs O(images), so only as many VMs get that as are listed.
constexpr int restore_searches_max = problems_listed_max;

advice_steps followed_by(advice_steps first, const advice_steps& then) {
  first.insert(first.end(), then.begin(), then.end());
  return first;
}

advice_steps drive_replacement(std::uint64_t node, const pb::Pool& pool,
                               const describe::namer& names) {
  return {
      manual_step(pb::Advice::REPLACE_DRIVE, node, pool.name()),
      run_step({"pool", "add", pool.name(), pool.directory(), "--node", names(node), "--replace"})};
}

/// Returns the unavailable pools that hold the VM's replica on that node.
std::vector<const pb::Pool*> unavailable_pools(const inventory& in, const pb::Vm& vm,
                                               node_id node) {
  std::vector<const pb::Pool*> out;
  const auto* n = in.find(node);
  if (n == nullptr || !is_healthy(*n->info)) return out;
  for (const auto& disk : vm.disks())
    if (const auto* c = replica_on(disk.copies(), node))
      if (const auto* pool = failed_pool_of(*n->info, disk, *c);
          pool != nullptr && !pool->name().empty() && std::ranges::count(out, pool) == 0)
        out.push_back(pool);
  return out;
}

bool has_node_for_new_disks(const inventory& in, const pb::Vm& vm) {
  bool is_found = false;
  in.nodes.for_each_from(node_id{}, [&](const node_usage& n) {
    is_found = n.info->state() == pb::NODE_READY &&
               std::ranges::all_of(vm.disks(), [&](const pb::Disk& disk) {
                 return disk.pool().empty() || n.capacity.in_pool(disk.pool()) != 0;
               });
    return !is_found;
  });
  return is_found;
}

bool is_active_on_node(const pb::Vm& vm) {
  return vm.node() != 0 && vm.phase() != pb::PHASE_STOPPED && vm.phase() != pb::PHASE_FAILED;
}

std::string rescue_purpose(const rescue_plan& plan) {
  if (!plan.lost.empty()) return "to replace only the lost disks by new ones";
  return plan.is_shortened ? "to start with zeros in place of the lost end"
                           : "to start from an older replica";
}

}  // namespace

/// Returns the ways to get replicas back as they are: all of them, or only those that are in sync.
advice_list problem_search::ways_back(const pb::Vm& vm, bool only_in_sync) const {
  advice_list out;
  for (const auto& c : vm.disks(0).copies()) {
    const auto* n = nodes_.find(node_id{c.node()});
    if (n == nullptr || (only_in_sync && !is_in_sync(c)) ||
        (n->info->removed() && !is_surveyed(vm)))
      continue;
    advice_steps steps;
    if (!is_healthy(*n->info))
      steps.push_back(manual_step(
          has_link_fault(*n->info) ? pb::Advice::CHECK_LINK : pb::Advice::START_NODE, c.node()));
    for (const auto* pool : unavailable_pools(nodes_, vm, n->id))
      if (!pool->has_failed())
        steps.push_back(manual_step(pb::Advice::MOUNT_POOL, c.node(), pool->name()));
    if (!steps.empty()) out.push_back(advice_of(steps));
  }
  return out;
}

/// A removed node's replica counts again when its host joins under the same id.
advice_list problem_search::ways_to_rejoin(const pb::Vm& vm) const {
  advice_list out;
  for (const auto& c : vm.disks(0).copies()) {
    const auto* n = nodes_.find(node_id{c.node()});
    if (n == nullptr || !n->info->removed() || n->info->is_gone() || !holds_the_data(c) ||
        is_surveyed(vm))
      continue;
    const auto invite = run_step({"node", "invite", "--id", std::to_string(c.node())});
    const auto join = manual_step(pb::Advice::JOIN_NODE, c.node());
    out.push_back(advice_of(in_.known.has_tls ? advice_steps{invite, join} : advice_steps{join},
                            "if the removed host still has its disks"));
  }
  return out;
}

advice_list problem_search::pool_advice(const pb::Node& node, const pb::Pool& pool) const {
  const auto mount = manual_step(pb::Advice::MOUNT_POOL, node.id(), shown_pool(pool.name()));
  if (pool.name().empty()) return {advice_of({mount})};
  advice_steps stops;
  advice_steps starts;
  for (auto [at, end] = pool_users_.equal_range(&pool); at != end; ++at) {
    stops.push_back(run_step({"vm", "stop", at->second, "--force", "--wait"}));
    starts.push_back(run_step({"vm", "start", at->second}));
  }
  const auto replace =
      followed_by(followed_by(stops, drive_replacement(node.id(), pool, names_)), starts);
  if (pool.has_failed())
    return {advice_of(replace), advice_of({mount}, "if the drive still works")};
  return {advice_of({mount}), lossy_advice_of(replace, "if its drive is lost")};
}

/// Returns the commands that switch the protection of the VM and of its disks, where it is on now.
advice_steps problem_search::protection_steps(const pb::Vm& vm, const subject& about,
                                              const char* to) {
  advice_steps out;
  if (vm.spec().is_protected())
    out.push_back(run_step({"vm", "set", about.text(), "--protection", to}));
  for (const auto& disk : vm.disks())
    if (disk.is_protected())
      out.push_back(
          run_step({"disk", "set", subject{about.tenant, disk.name()}.text(), "--protection", to}));
  return out;
}

/// Returns what must happen before --accept-loss can succeed.
advice_steps problem_search::before_rescue(const pb::Vm& vm, const subject& about,
                                           const rescue_plan& plan, bool must_stop) const {
  auto out = protection_steps(vm, about, "off");
  if (is_active_on_node(vm) || vm.has_suspension() ||
      (must_stop && vm.desired() != pb::DESIRED_STOPPED))
    out.push_back(run_step({"vm", "stop", about.text(), "--force", "--wait"}));
  for (const auto& c : vm.disks(0).copies())
    if (plan.node ? plan.node.value() == c.node() : !has_node_for_new_disks(nodes_, vm))
      for (const auto* pool : unavailable_pools(nodes_, vm, node_id{c.node()}))
        out = followed_by(std::move(out), drive_replacement(c.node(), *pool, names_));
  return out;
}

advice_list problem_search::rescue_advice(const pb::Vm& vm, const subject& about,
                                          const rescue_plan& plan) {
  const auto name = about.text();
  auto out = ways_back(vm, !plan.loses_data() && !is_surveyed(vm));
  std::ranges::move(ways_to_rejoin(vm), std::back_inserter(out));
  if (vm.phase() == pb::PHASE_FAILED)
    for (auto& way : out) *way.add_steps() = run_step({"vm", "start", name});
  const auto accept = followed_by(before_rescue(vm, about, plan, false),
                                  {run_step({"vm", "start", name, "--accept-loss"})});
  if (plan.unmounted != nullptr || is_surveyed(vm)) {
    out.push_back(lossy_advice_of(accept, "if the missing data is lost for good"));
    return out;
  }
  pb::Rescue newer;
  if (++restore_searches_ <= restore_searches_max)
    find_restore_points(
        nodes_, {in_.images, in_.policies, in_.covers}, vm,
        plan.is_older && plan.lost.empty() ? replica_on(vm, plan.node)->since_ms() : 0, newer);
  if (const auto restore = plan_rescue(nodes_, vm, rescue_for::backup);
      newer.backup_ms() != 0 && !restore.lost.empty())
    out.push_back(
        lossy_advice_of(followed_by(before_rescue(vm, about, restore, true),
                                    followed_by({run_step({"backup", "restore", "--vm", name,
                                                           "--replace", "--accept-loss"})},
                                                protection_steps(vm, about, "on"))),
                        "to use the backup of " + format_utc(newer.backup_ms())));
  out.push_back(lossy_advice_of(accept, rescue_purpose(plan)));
  // --accept-loss keeps what is lost, and the rollback the rest.
  if (!newer.snapshot().empty())
    out.push_back(lossy_advice_of(
        followed_by(
            accept,
            {run_step({"wait", "vm", name}), run_step({"vm", "stop", name, "--force", "--wait"}),
             run_step({"snapshot", "restore", newer.snapshot()}), run_step({"vm", "start", name})}),
        "to return all disks to the snapshot of " + format_utc(newer.snapshot_ms())));
  return out;
}

/// `verb` is that of the command that shows why the VM does not run.
advice_list problem_search::vm_advice(const pb::Vm& vm, const subject& about, const char* verb) {
  const auto name = about.text();
  const auto look = inspect_step({"vm", verb, name});
  const auto stop = run_step({"vm", "stop", name, "--force", "--wait"});
  const auto start = run_step({"vm", "start", name});
  if (!can_be_replicated(vm)) return {advice_of({look})};
  for (const auto& disk : vm.disks())
    if (const auto image = damaged_files_.find(disk.base());
        image != damaged_files_.end() && (disk.has_rollback() || disk.has_former()))
      return {advice_of({stop, run_step({"snapshot", "delete", image->second}), start},
                        "to cancel the rollback and keep its disks")};
  if (vm.disks(0).copies().empty()) return {advice_of({look})};
  for (const auto& disk : vm.disks())
    if (disk.format().empty() && damaged_files_.contains(disk.base()))
      return {lossy_advice_of(followed_by(before_rescue(vm, about, plan_rescue(nodes_, vm), false),
                                          {run_step({"vm", "start", name, "--accept-loss"})}),
                              "to start without the damaged snapshot")};
  if (const auto plan = plan_rescue(nodes_, vm);
      plan.loses_data() || plan.unmounted != nullptr || is_newest_replica_unknown(vm))
    return rescue_advice(vm, about, plan);
  if (vm.phase() == pb::PHASE_FAILED) return {advice_of({look, start})};
  if (is_active_on_node(vm) && !is_readable(usability_of(nodes_, vm, node_id{vm.node()})))
    return {advice_of({stop, start}, "to start it from another replica")};
  auto out = vm.node() == 0 ? ways_back(vm, true) : advice_list{};
  out.push_back(advice_of({look}));
  return out;
}

/// A disk on a node that is down is not lost yet. `vm` may only wrap a detached disk.
void problem_search::check_loss(const pb::Vm& vm, const subject& about) {
  constexpr std::size_t pool_users_max = 10;
  for (const auto* pool : unavailable_pools(nodes_, vm, node_id{vm.node()}))
    if (is_active_on_node(vm) && vm.move_to() == 0 && pool_users_.count(pool) < pool_users_max)
      pool_users_.emplace(pool, about.text());
  if (!can_be_rescued(vm, nodes_.level) || is_surveyed(vm) || has_readable_replica(nodes_, vm) ||
      !ways_back(vm, true).empty() || std::ranges::all_of(vm.disks(), [](const auto& d) {
        return d.format().empty() && !d.has_former();
      }))
    return;
  const auto plan = plan_rescue(nodes_, vm);
  if (!plan.loses_data()) return;
  std::string what;
  for (const int i : plan.lost)
    what += (what.empty() ? " has lost disk " : ", ") +
            (vm.disks(i).name().empty() ? about.name : vm.disks(i).name());
  if (what.empty() || vm.id() == 0)
    what = plan.is_shortened ? " has a file that has lost its end"
                             : " has lost its last in-sync replica";
  const auto key = "lost/" + about.tenant + "/" + about.name;
  if (vm.id() != 0) {
    add(alert_kinds::disk_lost, key, about, "VM " + about.text() + what,
        rescue_advice(vm, about, plan));
    return;
  }
  auto ways = ways_back(vm, false);
  std::ranges::move(ways_to_rejoin(vm), std::back_inserter(ways));
  if (const auto helper = subject{about.tenant, derived_name(about.name, "rescue")}.text();
      plan.node)
    ways.push_back(lossy_advice_of({run_step({"vm", "create", helper, "--stopped"}),
                                    run_step({"disk", "attach", about.text(), helper}),
                                    run_step({"vm", "start", helper, "--accept-loss"})},
                                   rescue_purpose(plan)));
  else
    ways.push_back(lossy_advice_of(
        {inspect_step({"backup", "list"}), run_step({"disk", "delete", about.text()})}));
  add(alert_kinds::disk_lost, key, about, "disk " + about.text() + what, ways);
}

void problem_search::check_kept_copies() {
  std::multimap<std::string_view, kept_copy> all;  // by id
  std::set<std::string_view> given_up;
  nodes_.nodes.for_each([&](const node_usage& n) {
    given_up.insert(n.info->survey().given_up().begin(), n.info->survey().given_up().end());
    if (!is_healthy(*n.info)) return;
    for (const auto& files : n.info->kept())
      if (files.has_found()) all.insert({files.id(), {n.info.get(), &files.found(), false}});
    for (const auto& pool : n.info->pools())
      for (const auto& found : pool.found()) all.insert({found.id(), {n.info.get(), &found, true}});
  });
  if (all.empty()) return;
  // A node renames its own file of a living disk, unless that is provably old.
  const auto account_for = [&](const pb::Disk& disk) {
    all.erase(disk.former().id());
    for (auto [at, end] = all.equal_range(disk.id()); at != end;)
      at = at->second.is_in_former_root && disk.has_origin() ? std::next(at) : all.erase(at);
    if (disk.has_origin()) given_up.insert(disk.id());
  };
  in_.vms.for_each([&](const vm_ptr& vm) {
    given_up.insert(vm->given_up_files().begin(), vm->given_up_files().end());
    for (const auto& disk : vm->disks()) account_for(disk);
  });
  in_.disks.items().for_each([&](const disk_table::item& i) { account_for(i.message->disk()); });
  const bool was_recovered = has_had_survey(nodes_);
  for (const auto& [id, one] : all)
    if (given_up.contains(id) ||
        (one.is_in_former_root ? was_recovered
                               : one.file->is_foreign() && !is_id_of_old_replica(id)))
      report_kept_copy(one);
}

void problem_search::report_kept_copy(const kept_copy& one) {
  const auto& file = *one.file;
  if (awaits_removal(*one.node, file.id()) || awaits_new_id(*one.node, file.id())) return;
  const auto id = uuid_text(file.id());
  const auto node = names_(one.node->id());
  advice_list ways{advice_of({run_step({"disk", "recover", id})})};
  if (!one.is_in_former_root)
    ways.push_back(lossy_advice_of({run_step({"disk", "delete", id, "--node", node})},
                                   "if you do not need it"));
  // Only an admin of all tenants may see such files, so the problem has no tenant.
  add(alert_kinds::copy_kept, "kept/" + std::to_string(one.node->id()) + "/" + id,
      {.name = file.name(), .node = one.node->id()},
      "node " + node + " keeps a copy of a disk" +
          (file.name().empty() ? "" : " of " + subject{file.tenant(), file.name()}.text()) +
          " that may have the newest data",
      ways);
}

}  // namespace blixard::state
