// See forecast.hpp.
#include "runtime/state/rules/cluster/forecast.hpp"

#include <algorithm>
#include <iterator>
#include <string>
#include <utility>

#include "messages/domain/drains.hpp"
#include "messages/domain/idle_disks.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/describe/reasons.hpp"
#include "runtime/state/core/node_names.hpp"
#include "runtime/state/core/usability.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/mobility.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/rules/cluster/drains.hpp"
#include "runtime/state/rules/data/detached_replicas.hpp"

namespace blixard::state {
namespace {

constexpr plan_options best_candidate_only{.listed_max = 1, .rejected_max = 0};

bool contains_node(const google::protobuf::RepeatedField<std::uint64_t>& ascending,
                   std::uint64_t node) {
  return std::binary_search(ascending.begin(), ascending.end(), node);
}

/// Returns the n-th node that is switched off: the failed nodes, then the drained ones. No VM can
/// start from a replica left on any of them.
node_id switched_off(const pb::WhatIf& q, int n) {
  return node_id{n < q.fail_size() ? q.fail(n) : q.drain(n - q.fail_size())};
}

pb::Fate outcome_of(const pb::Vm& vm, pb::Fate::What what, std::uint64_t to = 0) {
  pb::Fate out;
  out.set_tenant(vm.spec().tenant());
  out.set_name(vm.spec().name());
  out.set_priority(vm.spec().priority());
  out.set_what(what);
  out.set_from(vm.node());
  out.set_to(to);
  return out;
}

void set_suggested_fixes(const pb::Decision& verdict, const describe::namer& names, pb::Fate& out) {
  *out.mutable_fixes() = verdict.fixes();
  // The standard text for ADD_NODE describes a cluster that has never had a node.
  const bool has_no_other =
      verdict.fixes_size() == 1 && verdict.fixes(0).code() == pb::Why::ADD_NODE;
  out.set_note(has_no_other ? "add a node: no other node can run VMs"
                            : describe::fixes_sentence(verdict.fixes(), limits::level, names));
}

}  // namespace

bool gets_a_node(const pb::Fate& outcome) noexcept {
  return outcome.what() == pb::Fate::STARTS || outcome.what() == pb::Fate::MOVES;
}

forecast::forecast(const inventory& nodes, pb::WhatIf question, std::vector<vm_ptr> vms,
                   shared_rankings* shared)
    : simulation_(nodes), shared_(shared), query_(std::move(question)) {
  simulation_.begin_next_version();
  std::ranges::sort(vms, {}, [](const vm_ptr& vm) { return pending_position::of(*vm); });
  vms_.resize(vms.size());
  for (std::size_t i = 0; i < vms.size(); ++i) vms_[i].was = std::move(vms[i]);
  if (query_.back() != 0) simulation_.undrain(node_id{query_.back()});
}

bool forecast::concerns(const pb::WhatIf& question, const pb::Vm& vm) {
  if (vm.desired() == pb::DESIRED_DELETED) return false;
  if (is_pending(vm) && !question.add().empty()) return true;
  if (contains_node(question.fail(), vm.node()) || contains_node(question.drain(), vm.node()))
    return true;
  return !vm.disks().empty() && std::ranges::any_of(vm.disks(0).copies(), [&](const auto& copy) {
    return contains_node(question.drain(), copy.node()) ||
           (vm.phase() == pb::PHASE_STOPPED && contains_node(question.fail(), copy.node()));
  });
}

bool forecast::proceed() {
  while (stage_ != stage::done && next_ == steps_of(stage_)) {
    stage_ = static_cast<stage>(static_cast<int>(stage_) + 1);
    next_ = 0;
  }
  if (stage_ == stage::done) return false;
  step(stage_, next_++);
  return true;
}

std::size_t forecast::steps_of(stage s) const {
  switch (s) {
    case stage::back:
      return query_.back() == 0 ? 0 : vms_.size();
    case stage::add:
      return static_cast<std::size_t>(query_.add_size());
    case stage::wait:
      return query_.add().empty() ? 0 : vms_.size();
    case stage::cordon:
      return static_cast<std::size_t>(query_.drain_size());
    case stage::move:
    case stage::copy:
      return query_.drain().empty() ? 0 : vms_.size();
    case stage::fail:
      return static_cast<std::size_t>(query_.fail_size()) +
             static_cast<std::size_t>(query_.drain_size());
    case stage::lose:
    case stage::start:
      return query_.fail().empty() ? 0 : vms_.size();
    case stage::done:
      break;
  }
  return 0;
}

void forecast::step(stage s, std::size_t n) {
  switch (s) {
    case stage::back:
      return migrate_back(vms_[n]);
    case stage::add:
      return add(query_.add(static_cast<int>(n)));
    case stage::wait:
      if (is_pending(vms_[n].now())) start(vms_[n]);
      return;
    case stage::cordon:
      return simulation_.drain(node_id{query_.drain(static_cast<int>(n))}, query_.keep_replicas());
    case stage::move:
      return move(vms_[n]);
    case stage::copy:
      return query_.keep_replicas() ? check_redundancy(vms_[n]) : relocate_replicas(vms_[n]);
    case stage::fail:
      return simulation_.fail(switched_off(query_, static_cast<int>(n)));
    case stage::lose:
      return lose(vms_[n]);
    case stage::start:
      if (vms_[n].lost_node && is_pending(vms_[n].now())) start(vms_[n]);
      return;
    case stage::done:
      return;
  }
}

/// Adds a simulated node. It normally gets the next id above all known ones.
void forecast::add(const pb::WhatIf::NewNode& node) {
  std::uint64_t id = added_.empty() ? 0 : added_.back();
  if (id == 0) simulation_.nodes().nodes.for_each([&](const node_usage& n) { id = n.id.value(); });
  while (id == 0 || simulation_.nodes().find(node_id{id}) != nullptr) ++id;
  simulation_.add(node_id{id}, node);
  added_.push_back(id);
}

void forecast::start(subject& vm) {
  auto options = best_candidate_only;
  // Do not suggest bringing the failed node back.
  if (vm.lost_node) options.leaves = node_id{vm.was->node()};
  const auto decision = plan_pending_vm(simulation_.nodes(), vm.now(), options, shared_);
  if (decision.node() == 0 ||
      usability_of(simulation_.nodes(), vm.now(), node_id{decision.node()}) ==
          pb::Disk::POOL_UNAVAILABLE) {
    vm.outcome = without_node(vm, decision);
    return;
  }
  vm.outcome = outcome_of(*vm.was, pb::Fate::STARTS, decision.node());
  if (!injected(bug::capacity_given_twice))
    simulation_.start(vm.to_change(), node_id{decision.node()});
}

pb::Fate forecast::without_node(const subject& vm, const pb::Decision& verdict) const {
  const auto& in = simulation_.nodes();
  const auto names = names_of(in);
  const auto is_away = [&](std::uint64_t node) {
    const auto* n = in.find(node_id{node});
    return n == nullptr || !is_healthy(*n->info);
  };
  const auto lacks_disk = [&](std::uint64_t node) {
    return is_away(node) || usability_of(in, vm.now(), node_id{node}) == pb::Disk::POOL_UNAVAILABLE;
  };
  const auto locations = locations_of(vm.now(), in);
  auto out = outcome_of(*vm.was, pb::Fate::NO_ROOM);
  if (const auto pinned = vm.now().spec().placement().node(); pinned != 0 && is_away(pinned)) {
    out.set_what(pb::Fate::PINNED);
    out.set_note("it is pinned to node " + names(pinned));
  } else if (!locations.empty() && std::ranges::all_of(locations, lacks_disk)) {
    out.set_what(pb::Fate::WAITS_FOR_DISK);
    out.set_note("no remaining node has an in-sync replica");
  } else {
    set_suggested_fixes(verdict, names, out);
  }
  return out;
}

/// Predicts where a drain would migrate the VM. Must match the drain controller
/// (runtime/consensus/controllers/drain_controller.cpp).
void forecast::move(subject& vm) {
  const auto& now = vm.now();
  if (!contains_node(query_.drain(), now.node()) ||
      is_released_by_drain(now, simulation_.nodes().level))
    return;
  if (query_.keep_replicas() && (!needs_its_host(now) || now.desired() == pb::DESIRED_STOPPED))
    return;
  const auto& in = simulation_.nodes();
  const auto names = names_of(in);
  vm.outcome = outcome_of(*vm.was, pb::Fate::STAYS);
  const auto way =
      now.move_to() != 0 ? drain_target{node_id{now.move_to()}, {}, {}} : drain_target_of(in, now);
  if (way.stays.code() == describe::reason::IS_BOUND)
    return vm.outcome->set_note("it " + std::string{node_binding_text(now, in.level)} + " node " +
                                names(now.node()));
  if (way.stays.code() == describe::reason::FITS_NOWHERE)
    return set_suggested_fixes(way.plan, names, *vm.outcome);
  if (!way.to) return vm.outcome->set_note("it " + describe::sentence_for(way.stays));
  migrate_to_node(vm, way.to);
}

void forecast::migrate_back(subject& vm) {
  const node_id home{query_.back()};
  const auto& in = simulation_.nodes();
  const auto stays =
      vm.now().move_to() == home.value() ? describe::reason{} : return_blocker(in, vm.now(), home);
  if (stays.code() == describe::reason::NOTHING) return migrate_to_node(vm, home);
  vm.outcome = outcome_of(*vm.was, pb::Fate::STAYS);
  vm.outcome->set_note("it " + describe::sentence_for(stays, limits::level, names_of(in)));
}

void forecast::migrate_to_node(subject& vm, node_id to) {
  const auto& now = vm.now();
  const auto& in = simulation_.nodes();
  const auto cold = now.move_to() == to.value() && now.has_moving() && !now.moving().live()
                        ? now.moving().why()
                        : cold_migration_reason(now, *in.find(node_id{now.node()})->info,
                                                *in.find(to)->info, in.level);
  vm.outcome = outcome_of(*vm.was, pb::Fate::MOVES, to.value());
  vm.outcome->set_live(cold.code() == describe::reason::NOTHING);
  if (now.desired() != pb::DESIRED_STOPPED)
    vm.outcome->set_note(describe::sentence_for(cold, limits::level, names_of(in)));
  simulation_.move(vm.to_change(), to);
}

void forecast::relocate_replicas(subject& vm) {
  // A VM that has no node keeps even a single replica where it is until that has been copied.
  const bool has_replicas_to_move =
      is_replicated(vm.now()) || (vm.now().node() == 0 && can_be_replicated(vm.now()));
  if (!has_replicas_to_move || is_released_by_drain(vm.now(), simulation_.nodes().level)) return;
  simulation_.settle_replicas(vm.to_change());
  const auto& now = vm.now();
  for (const auto& copy : now.disks(0).copies()) {
    if (copy.node() == now.node() || !contains_node(query_.drain(), copy.node())) continue;
    auto outcome = outcome_of(now, pb::Fate::COPY_STAYS);
    outcome.set_from(copy.node());
    outcome.set_note(replicas_can_change(now, simulation_.nodes().level)
                         ? "no other node can hold a replica"
                         : "a replica can be created only while the VM runs");
    stuck_replicas_.push_back({std::move(outcome), vm.was});
  }
}

void forecast::check_redundancy(const subject& vm) {
  if (vm.now().disks().empty()) return;
  std::vector<std::uint64_t> left;
  bool is_affected = false;
  for (const auto& copy : vm.now().disks(0).copies()) {
    const auto* n = simulation_.nodes().find(node_id{copy.node()});
    if (contains_node(query_.drain(), copy.node()))
      is_affected = true;
    else if (usability_of(simulation_.nodes(), vm.now(), node_id{copy.node()}) ==
                 pb::Disk::USABLE &&
             !n->info->draining())
      left.push_back(copy.node());
  }
  if (is_affected && left.size() < 2)
    degraded_.push_back(outcome_of(*vm.was, pb::Fate::COPY_STAYS, left.empty() ? 0 : left.front()));
}

void forecast::lose(subject& vm) {
  if (contains_node(query_.fail(), vm.now().node())) {
    simulation_.lose_node(vm.to_change());
    vm.lost_node = true;
    return;
  }
  const auto& in = simulation_.nodes();
  const auto locations = locations_of(vm.now(), in.level);
  const auto lost = std::ranges::find_first_of(locations, query_.fail());
  // The replica on the VM's own node may be on a failed drive.
  if (vm.outcome || lost == locations.end() || has_readable_replica(in, vm.now()) ||
      usability_of(in, vm.now(), node_id{vm.now().node()}) != pb::Disk::POOL_UNAVAILABLE)
    return;
  vm.outcome = outcome_of(*vm.was, pb::Fate::WAITS_FOR_DISK);
  vm.outcome->set_note("no remaining node has a usable replica");
}

std::optional<pb::Fate> forecast::outcome_of_disk(const pb::NamedDisk& disk) const {
  const auto is_left = [&](const pb::Disk::Copy& c) {
    return is_readable(usability_of(simulation_.nodes(), disk.disk(), c));
  };
  const auto& copies = disk.disk().copies();
  const auto good_among = [&](const auto& nodes) {
    return std::ranges::find_if(
        copies, [&](const auto& c) { return is_in_sync(c) && contains_node(nodes, c.node()); });
  };
  const auto drained = good_among(query_.drain());
  const auto lost = drained != copies.end() ? drained : good_among(query_.fail());
  if (lost == copies.end() || std::ranges::any_of(copies, is_left)) return std::nullopt;
  const bool should_leave = lost == drained && !query_.keep_replicas();
  if (should_leave && can_add_detached_replica(simulation_.nodes(), disk)) return std::nullopt;
  pb::Fate out;
  out.set_tenant(tenant_of_disk(disk));
  out.set_name(disk.disk().name());
  out.set_what(should_leave ? pb::Fate::STAYS : pb::Fate::WAITS_FOR_DISK);
  out.set_from(lost->node());
  out.set_note(should_leave ? "no other node can hold a replica"
                            : "no remaining node has an in-sync replica");
  return out;
}

std::vector<forecast::prediction> forecast::take() {
  std::vector<prediction> out;
  for (auto& vm : vms_)
    if (vm.outcome) out.push_back({std::move(*vm.outcome), vm.was});
  std::ranges::move(stuck_replicas_, std::back_inserter(out));
  std::stable_partition(out.begin(), out.end(),
                        [](const prediction& o) { return !gets_a_node(o.outcome); });
  return out;
}

}  // namespace blixard::state
