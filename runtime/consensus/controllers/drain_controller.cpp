#include "runtime/consensus/controllers/drain_controller.hpp"

#include <algorithm>
#include <functional>
#include <utility>

#include "messages/domain/drains.hpp"
#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/rules/cluster/drains.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::consensus {
namespace {

using shared_vm = std::shared_ptr<const pb::Vm>;

constexpr std::uint64_t retry_ns = 2'000'000'000;
/// A proposal that has had no effect after this time was most likely rejected. If it was only slow,
/// the state machine rejects any migrations above the limit.
constexpr std::uint64_t proposal_timeout_ns = 300'000'000;
/// A VM that is not running on its target after this time stops blocking other migrations.
constexpr std::int64_t arrival_timeout_ms = 600'000;

std::string group_of(const pb::Vm& vm) {
  const auto& group = vm.spec().placement().anti_affinity_group();
  return group.empty() ? std::string{} : state::group_name(vm.spec().tenant(), group);
}

bool has_arrived(const pb::Vm& vm) {
  return !vm.has_arrival() &&
         (vm.phase() == pb::PHASE_RUNNING || vm.desired() != pb::DESIRED_RUNNING);
}

/// Returns the VMs to migrate for a node: those on it, or, if it is returning, those that were
/// drained from it.
std::vector<shared_vm> vms_to_migrate(const state::machine& m, const pb::Node& node) {
  std::vector<shared_vm> out;
  if (!node.returning()) {
    out = m.vms_on(node_id{node.id()});
    if (is_draining_only_vms(node))
      std::erase_if(out, [](const shared_vm& vm) {
        return vm->move_to() == 0 && (!needs_its_host(*vm) || vm->desired() == pb::DESIRED_STOPPED);
      });
    return out;
  }
  for (const auto id : node.drained())
    if (auto vm = m.vm(vm_id{id}); vm && vm->node() != node.id() && vm->node() != 0)
      out.push_back(std::move(vm));
  return out;
}

/// Plans a VM's migration. If the result has neither `to` nor `anywhere`, the VM stays.
pb::VmMove plan_migration(const state::inventory& in, const pb::Node& node, const pb::Vm& vm) {
  pb::VmMove out;
  out.set_tenant(vm.spec().tenant());
  out.set_name(vm.spec().name());
  out.set_else_cold(true);
  out.set_for_node(node.id());
  if (node.returning()) {
    if (state::return_blocker(in, vm, node_id{node.id()}).code() == pb::Why::NOTHING)
      out.set_to(node.id());
  } else if (node.evacuating()) {
    out.set_to(state::evacuation_target_of(in, vm).value());
  } else {
    out.set_anywhere(state::drain_target_of(in, vm).to != node_id{});
  }
  return out;
}

bool needs_migrations(const state::node_usage& n) {
  if (n.info->returning()) return n.info->state() == pb::NODE_READY;
  return (n.info->draining() || n.info->evacuating()) && n.vms != state::phase_counts{};
}

}  // namespace

void drain_controller::drop_finished(const tick& t) {
  std::erase_if(proposed_, [&](const auto& asked) {
    return t.now_ns - asked.second >= retry_ns && !injected(bug::drain_asks_once);
  });
  std::erase_if(departures_, [&](const auto& each) {
    const auto& [id, left] = each;
    const auto vm = t.m.vm(id);
    if (!vm || std::cmp_greater_equal((t.now_ns - left.since_ns) / 1'000'000, arrival_timeout_ms))
      return true;
    if (left.from && vm->node() == left.from.value())
      return vm->move_to() == 0 && !proposed_.contains(id);
    return has_arrived(*vm);
  });
}

/// Tracks migrations that are already in progress, including those that a previous leader started.
void drain_controller::adopt_running_migrations(const tick& t, const pb::Node& node) {
  for (const auto id : node.drained()) {
    const auto vm = t.m.vm(vm_id{id});
    if (!vm) continue;
    const bool has_migrated = (vm->node() == node.id()) == node.returning();
    const bool starts = has_migrated && !has_arrived(*vm) && vm->phase() != pb::PHASE_FAILED &&
                        (vm->has_arrival() || t.unix_ms - vm->phase_ms() < arrival_timeout_ms);
    const bool leaves = !has_migrated && vm->move_to() != 0 && vm->phase() != pb::PHASE_FAILED;
    if (starts || leaves)
      departures_.try_emplace(
          vm_id{id},
          departure{node_id{node.id()}, node_id{leaves ? vm->node() : 0}, group_of(*vm), t.now_ns});
  }
}

/// Counts the VMs that have left their node but are not running yet. A failed VM is not counted; it
/// blocks only its own group.
std::size_t drain_controller::count_in_transit(const state::machine& m, node_id of) const {
  return static_cast<std::size_t>(std::ranges::count_if(departures_, [&](const auto& each) {
    const auto vm = m.vm(each.first);
    const auto from = each.second.from;
    return each.second.of == of && (!from || vm->node() != from.value()) &&
           vm->phase() != pb::PHASE_FAILED;
  }));
}

bool drain_controller::group_is_migrating(const pb::Vm& vm) const {
  const auto group = group_of(vm);
  return !group.empty() && std::ranges::any_of(departures_, [&](const auto& each) {
    return each.second.group == group && each.first != vm_id{vm.id()};
  });
}

void drain_controller::propose_migrations(const tick& t, const pb::Node& node,
                                          std::vector<slice>& out) {
  const auto inventory = t.m.inventory();
  std::size_t in_progress = count_in_transit(t.m, node_id{node.id()});
  std::vector<shared_vm> waiting;
  for (auto& vm : vms_to_migrate(t.m, node)) {
    const auto asked = proposed_.find(vm_id{vm->id()});
    if (vm->move_to() != 0 ||
        (asked != proposed_.end() && t.now_ns - asked->second < proposal_timeout_ns))
      ++in_progress;
    else if (asked == proposed_.end() && vm->desired() != pb::DESIRED_DELETED)
      waiting.push_back(std::move(vm));
  }
  std::ranges::stable_sort(waiting, std::greater{},
                           [](const auto& vm) { return vm->spec().priority(); });
  std::size_t plans = 0;
  for (const auto& vm : waiting) {
    if (in_progress >= state::moves_at_once(t.m.settings()) || plans == plans_per_tick) return;
    if (group_is_migrating(*vm)) continue;
    ++plans;
    pb::Command c;
    c.set_time_ms(t.unix_ms);
    const auto& move = *c.mutable_vm_move() = plan_migration(*inventory, node, *vm);
    const bool stays = move.to() == 0 && !move.anywhere();
    // Record a VM that stays as well, so that it is not planned again on every tick. Nothing is
    // proposed for it.
    proposed_[vm_id{vm->id()}] = t.now_ns - (stays ? std::min(t.now_ns, proposal_timeout_ns) : 0);
    if (stays) continue;
    // A VM that has already failed does not block its group, because migrating it costs no
    // availability.
    const bool was_down = vm->phase() == pb::PHASE_FAILED;
    departures_[vm_id{vm->id()}] = {node_id{node.id()}, node_id{vm->node()},
                                    was_down ? std::string{} : group_of(*vm), t.now_ns};
    ++in_progress;
    out.push_back(to_slice(c));
  }
}

std::vector<slice> drain_controller::due(const state::machine& m, std::int64_t unix_ms,
                                         std::uint64_t now_ns) {
  const tick t{m, unix_ms, now_ns};
  drop_finished(t);
  std::vector<std::shared_ptr<const pb::Node>> busy;
  m.inventory()->nodes.for_each([&](const state::node_usage& n) {
    if (n.info->has_drain() || n.info->evacuating()) adopt_running_migrations(t, *n.info);
    // Floating addresses move first, while the services still have all their VMs.
    if (needs_migrations(n) && !m.is_releasing_address(n.id)) busy.push_back(n.info);
  });
  std::vector<slice> out;
  for (const auto& node : busy) propose_migrations(t, *node, out);
  return out;
}

}  // namespace blixard::consensus
