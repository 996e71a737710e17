#include "runtime/state/placement/live_move.hpp"

#include <algorithm>
#include <array>
#include <cstdint>
#include <functional>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/drains.hpp"
#include "messages/domain/link_faults.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/domain/vm_stops.hpp"
#include "messages/limits.hpp"
#include "runtime/state/core/in_place_move.hpp"
#include "runtime/state/core/node_names.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/replica_gate.hpp"
#include "runtime/state/core/usability.hpp"
#include "runtime/state/placement/mobility.hpp"
#include "runtime/state/placement/placement.hpp"
#include "runtime/state/placement/replica_placement.hpp"

namespace blixard::state {
namespace {

bool has_running_guest(const pb::Vm& vm) noexcept {
  return vm.node() != 0 && (vm.phase() == pb::PHASE_RUNNING || vm.phase() == pb::PHASE_PAUSED);
}

/// Requires a running guest.
class live_move_planner {
 public:
  live_move_planner(const inventory& in, const pb::Vm& vm) : in_(in), vm_(vm), own_(vm.node()) {}

  [[nodiscard]] live_move_step next() const {
    if (auto why = work_in_progress(); why.code() != reason::NOTHING) return {std::move(why)};
    if (const auto node = draining_node())
      return {make_reason(reason::POOL_MOVE_AWAITS_DRAIN, {node.value()})};
    const bool migrates = std::ranges::none_of(replicas(), [this](const pb::Disk::Copy& c) {
      return c.node() != own_.value() && is_marked(c);
    });
    auto to = migrates ? migration_target() : spare_node(true);
    if (!to && !migrates) to = spare_node(false);
    if (!to && !migrates && moves_in_place(vm_)) return next_rebuild();
    if (!to) return {migrates ? why_no_target() : make_reason(reason::POOL_MOVE_LACKS_NODE)};
    if (replica_on(vm_, to) == nullptr && has_old_files(info(to), vm_))
      return {make_reason(reason::POOL_MOVE_AWAITS_REMOVAL, {to.value()})};
    live_move_step out{make_reason(reason::POOL_MOVE_IS_QUEUED)};
    (migrates ? out.migration_target : out.new_replica) = to;
    return out;
  }

  [[nodiscard]] reason obstacle() const {
    // The node of a surplus replica is about to become spare, and cannot be judged before.
    const bool has_surplus = has_extra_replica(vm_);
    if (awaits_live_move(vm_, own_) && !migration_target(moves_in_place(vm_)))
      if (auto why = why_no_target(); !has_surplus || why.code() != reason::POOL_MOVE_LACKS_NODE)
        return why;
    if (has_surplus || has_enough_spare_nodes()) return {};
    if (!moves_in_place(vm_)) return make_reason(reason::POOL_MOVE_LACKS_NODE);
    for (const auto& c : replicas())
      if (is_marked(c) && !could_rebuild(node_id{c.node()}))
        return make_reason(reason::POOL_MOVE_LACKS_NODE, {c.node()});
    return {};
  }

 private:
  [[nodiscard]] const disk_replicas& replicas() const { return vm_.disks(0).copies(); }
  [[nodiscard]] const pb::Node& info(node_id node) const { return *in_.find(node)->info; }
  [[nodiscard]] bool is_marked(const pb::Disk::Copy& c) const {
    return awaits_live_move(vm_, node_id{c.node()});
  }
  [[nodiscard]] bool is_open_to_vms(node_id node) const {
    return in_.find(node) != nullptr && is_healthy(info(node)) && !info(node).cordoned();
  }

  /// Returns the step that has begun, or the repair that comes first.
  [[nodiscard]] reason work_in_progress() const {
    for (const auto& c : replicas()) {
      const auto now = usability_of(in_, vm_, node_id{c.node()});
      // A replica in an old pool that is full or broken would never catch up.
      const bool is_given_up = is_marked(c) && c.node() != own_.value() &&
                               (now == pb::Disk::POOL_UNAVAILABLE || now == pb::Disk::OUT_OF_DATE);
      if (now == pb::Disk::USABLE || is_given_up) continue;
      auto out = now == pb::Disk::OUT_OF_DATE && c.failure().empty()
                     ? make_reason(reason::POOL_MOVE_COPIES, {c.node(), c.percent()})
                     : make_reason(reason::POOL_MOVE_AWAITS_REPLICA,
                                   {c.node(), static_cast<std::uint64_t>(now)});
      out.set_said(c.failure());
      return out;
    }
    if (vm_.move_to() != 0) return make_reason(reason::POOL_MOVE_MIGRATES, {vm_.move_to()});
    if (vm_.has_arrival()) return make_reason(reason::POOL_MOVE_MIGRATES, {vm_.node()});
    const bool is_short = std::cmp_less(replicas().size(), vm_.spec().copies());
    if (is_short && moves_in_place(vm_))
      if (const auto node = first_node([this](const auto& n) { return has_old_files(n, vm_); }))
        return make_reason(reason::POOL_MOVE_AWAITS_REMOVAL, {node.value()});
    if (is_short || std::ranges::any_of(vm_.disks(), &pb::Disk::differs))
      return make_reason(reason::POOL_MOVE_AWAITS_REPLICA);
    if (has_extra_replica(vm_)) return make_reason(reason::POOL_MOVE_VERIFIES);
    return {};
  }

  [[nodiscard]] node_id first_node(const std::function<bool(const pb::Node&)>& test) const {
    node_id out;
    in_.nodes.for_each_from(node_id{}, [&](const node_usage& n) {
      if (!n.info->removed() && test(*n.info)) out = n.id;
      return !out;
    });
    return out;
  }

  [[nodiscard]] node_id draining_node() const {
    return first_node([](const auto& n) { return n.has_drain() || is_draining_only_vms(n); });
  }

  /// Returns true if the node would accept a new replica in place of its own. That one is already
  /// counted in the pools that it moves to.
  [[nodiscard]] bool could_rebuild(node_id node) const {
    if (!is_open_to_vms(node) || info(node).state() != pb::NODE_READY ||
        (node != own_ && are_apart(info(own_), info(node))))
      return false;
    return std::ranges::all_of(vm_.disks(), [&n = *in_.find(node)](const pb::Disk& disk) {
      const auto* pool = pool_on(*n.info, disk.pool());
      const auto size = n.capacity.in_pool(disk.pool());
      return size != 0 && n.allocated.in_pool(disk.pool()) <= size &&
             (pool == nullptr || (pool->problem().empty() && !pool->is_filling()));
    });
  }

  /// Requires a marked replica on another node. One that is not usable goes first.
  [[nodiscard]] live_move_step next_rebuild() const {
    std::vector<std::pair<usability, node_id>> others;  // the worst first
    for (const auto& c : replicas())
      if (const node_id node{c.node()}; node != own_ && is_marked(c))
        others.emplace_back(usability_of(in_, vm_, node), node);
    std::ranges::stable_sort(others, std::greater{}, [](const auto& one) { return one.first; });
    if (const auto [state, node] = others.back(); others.size() > 1 && state != pb::Disk::USABLE)
      return {make_reason(reason::POOL_MOVE_AWAITS_REPLICA,
                          {node.value(), static_cast<std::uint64_t>(state)})};
    const auto node = others.front().second;
    if (!could_rebuild(node)) return {make_reason(reason::POOL_MOVE_LACKS_NODE, {node.value()})};
    const auto why = hindrance_to_drop(in_, vm_, node);
    if (why != hindrance::none && why != hindrance::not_replaced)
      return {make_reason(reason::POOL_MOVE_AWAITS_REPLICA)};
    return {.status = make_reason(vm_.has_verifying() ? reason::POOL_MOVE_VERIFIES
                                                      : reason::POOL_MOVE_IS_QUEUED),
            .rebuilt_replica = node};
  }

  [[nodiscard]] node_id spare_node(bool must_be_live) const {
    return node_for_replica(in_, vm_, [&](node_id node) {
      return !suits_replica(in_, vm_, node) || (must_be_live && !can_migrate_live(in_, vm_, node));
    });
  }

  /// Each replaced replica leaves its node spare for the next one, unless the VM cannot run there.
  [[nodiscard]] bool has_enough_spare_nodes() const {
    auto needed = std::ranges::count_if(replicas(), [this](const pb::Disk::Copy& c) {
      const node_id node{c.node()};
      return is_marked(c) &&
             (node == own_ || !is_open_to_vms(node) || !could_fail_over_to(in_, vm_, node));
    });
    in_.nodes.for_each_from(node_id{}, [&](const node_usage& n) {
      if (suits_replica(in_, vm_, n.id)) --needed;
      return needed > 0;
    });
    return needed <= 0 && spare_node(false);
  }

  /// With `may_be_marked`, it includes the nodes whose replicas have yet to be rebuilt.
  [[nodiscard]] node_id migration_target(bool may_be_marked = false) const {
    for (const auto& c : replicas()) {
      const node_id node{c.node()};
      const std::array location{c.node()};
      plan_options options;
      options.locations = location;
      if (node != own_ && (may_be_marked || !is_marked(c)) && is_open_to_vms(node) &&
          can_migrate_live(in_, vm_, node) && fits(in_, vm_.spec(), node, options))
        return node;
    }
    return spare_node(true);
  }

  [[nodiscard]] reason why_no_target() const {
    if (vm_.spec().placement().node() != 0) return make_reason(reason::IS_BOUND, {0U});
    if (is_paused_by_node(vm_)) return because(make_reason(reason::NEEDS_RESTART), vm_.why());
    const auto spare = spare_node(false);
    const auto cold = cold_migration_reason(vm_, info(own_), info(spare ? spare : own_), in_.level);
    return cold.code() == reason::NOTHING ? make_reason(reason::POOL_MOVE_LACKS_NODE)
                                          : because(make_reason(reason::NEEDS_RESTART), cold);
  }

  const inventory& in_;
  const pb::Vm& vm_;
  const node_id own_;
};

std::string live_move_status(const inventory& in, const pb::Vm& vm, const pb::LiveMove& move) {
  const auto why = move.has_failure() ? move.failure() : next_live_move_step(in, vm).status;
  const auto text = describe::sentence_for(why, limits::level, names_of(in));
  const bool is_obstacle = why.code() == reason::IS_BOUND || why.code() == reason::NEEDS_RESTART ||
                           why.code() == reason::POOL_MOVE_LACKS_NODE;
  return is_obstacle ? "waiting, because the VM " + text : text;
}

}  // namespace

live_move_step next_live_move_step(const inventory& in, const pb::Vm& vm) {
  if (!has_running_guest(vm) || vm.desired() == pb::DESIRED_STOPPED)
    return {make_reason(reason::POOL_MOVE_AWAITS_GUEST)};
  return live_move_planner{in, vm}.next();
}

reason live_move_obstacle(const inventory& in, const pb::Vm& vm) {
  if (!has_running_guest(vm))
    return because(make_reason(reason::NEEDS_RESTART), make_reason(reason::COLD_NOT_RUNNING));
  return live_move_planner{in, vm}.obstacle();
}

void show_pool_move(const inventory& in, const pb::Vm& vm, pb::Disk& disk) {
  if (has_finished_moving(vm, disk)) return;
  const bool is_in_use = has_running_guest(vm) || vm.has_suspension();
  for (auto& c : *disk.mutable_copies())
    if (c.has_move() && is_in_use && !awaits_live_move(vm, node_id{c.node()}))
      c.mutable_move()->set_awaits_restart(true);
  // The nodes copy the files locally now.
  if (!is_in_use && (vm.desired() == pb::DESIRED_STOPPED || moves_disks_at_start(vm)))
    disk.clear_live_move();
  if (!disk.has_live_move()) return;
  disk.mutable_live_move()->set_status(live_move_status(in, vm, disk.live_move()));
  disk.mutable_live_move()->set_vm_bytes(disk_bytes_of(vm.spec()));
}

}  // namespace blixard::state
