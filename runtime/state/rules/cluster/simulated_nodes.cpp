// See simulated_nodes.hpp.
#include "runtime/state/rules/cluster/simulated_nodes.hpp"

#include <algorithm>
#include <cstdint>
#include <utility>

#include "messages/domain/vm_replicas.hpp"
#include "runtime/state/core/network_status.hpp"
#include "runtime/state/core/replica_gate.hpp"
#include "runtime/state/core/replicas.hpp"
#include "runtime/state/core/usability.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/placement/shared_rankings.hpp"
#include "runtime/state/rules/vm/firmware.hpp"

namespace blixard::state {
namespace {

/// Marks the replica on the node as in sync.
void mark_replica_in_sync(pb::Vm& vm, std::uint64_t node) {
  for (auto& disk : *vm.mutable_disks())
    for (auto& copy : *disk.mutable_copies())
      if (copy.node() == node) set_replica_state(copy, replica_step::catch_up);
}

}  // namespace

pb::Decision plan_pending_vm(const inventory& in, const pb::Vm& vm, plan_options options,
                             shared_rankings* shared) {
  std::vector<std::uint64_t> avoided{options.avoid.begin(), options.avoid.end()};
  for (const auto node : gave_up(vm)) {
    std::erase(avoided, node);
    avoided.push_back(node);
  }
  options.avoid = avoided;
  options.resident = reserved_node_of(vm);
  const auto locations = preferred_locations(in, vm, options);
  options.locations = locations;
  auto out =
      shared != nullptr ? shared->plan(in, vm.spec(), options) : plan(in, vm.spec(), options);
  if (out.node() != 0 || !vm.outgrown()) return out;
  // If an oversized VM fits nowhere, running with its previous spec is better than not running
  // (vm_set.hpp).
  auto with_old_spec = plan(in, with_effective_spec(vm).spec(), options);
  return with_old_spec.node() != 0 ? with_old_spec : out;
}

void simulated_nodes::add(node_id id, const pb::WhatIf::NewNode& wanted) {
  pb::Node node;
  node.set_id(id.value());
  node.set_state(pb::NODE_READY);
  node.set_incarnation(1);
  node.add_backends(pb::BACKEND_QEMU);
  node.add_backends(pb::BACKEND_PROCESS);
  nodes().nodes.for_each([&](const node_usage& n) {  // copy the newest node's features
    if (!n.info->has_qemu() || n.info->removed()) return;
    *node.mutable_qemu() = n.info->qemu();
    node.set_accelerator(n.info->accelerator());
    set_reach(node, reach_of(*n.info));
  });
  auto disk_bytes = wanted.disk_bytes();
  if (disk_bytes == 0)
    nodes().nodes.for_each(
        [&](const node_usage& n) { disk_bytes = std::max(disk_bytes, n.capacity.disk_bytes); });
  to_proto({wanted.vcpus(), wanted.memory_bytes(), disk_bytes}, *node.mutable_capacity());
  for (const auto& given : wanted.labels()) {
    auto& label = *node.add_labels();
    label.set_key(given.key());
    label.set_value(given.value());
  }
  nodes_.put_node(std::move(node));
}

void simulated_nodes::drain(node_id node, bool keeps_replicas) {
  pb::Node next = *nodes_.node(node);
  next.set_draining(true);
  next.set_keeps_replicas(keeps_replicas);
  next.clear_live_only();
  next.set_cordoned(true);
  if (next.state() == pb::NODE_READY) next.set_state(pb::NODE_CORDONED);
  nodes_.put_node(std::move(next));
}

void simulated_nodes::undrain(node_id node) {
  pb::Node next = *nodes_.node(node);
  next.clear_draining();
  next.clear_cordoned();
  next.clear_evacuating();
  next.clear_shuts_down();
  next.clear_live_only();
  next.set_state(pb::NODE_READY);
  nodes_.put_node(std::move(next));
}

void simulated_nodes::fail(node_id node) {
  pb::Node next = *nodes_.node(node);
  next.set_state(pb::NODE_DOWN);
  nodes_.put_node(std::move(next));
}

/// Must match node_commands::release_vms_of() in nodes.cpp.
void simulated_nodes::lose_node(pb::Vm& vm) {
  const bool stopped = vm.desired() == pb::DESIRED_STOPPED;
  if (vm.has_suspension()) return;
  if (stopped && vm.phase() == pb::PHASE_STOPPED && has_any_disk(vm)) return;
  const pb::Vm old = vm;
  leave_files(vm, false);
  if (!stopped && vm.placed_index() != 0) vm.mutable_left_behind()->set_node(vm.node());
  vm.set_node(0);
  vm.clear_move_to();
  vm.set_phase(stopped ? pb::PHASE_STOPPED : pb::PHASE_PENDING);
  nodes_.count_as(old, vm);
}

/// Assigns the VM to the node. Must match assign_with_fitting_spec() in vm_set.cpp.
void simulated_nodes::assign_to_node(pb::Vm& vm, node_id node) const {
  const auto locations = locations_of(vm, nodes());
  if (!vm.outgrown() ||
      fits(nodes(), vm.spec(), node, {.locations = locations, .resident = reserved_node_of(vm)})) {
    vm.clear_runs_as();
    vm.clear_outgrown();
  }
  vm.set_node(node.value());
  vm.clear_move_to();
  vm.clear_left_behind();
  record_disk_location(vm);
}

void simulated_nodes::start(pb::Vm& vm, node_id node) {
  const pb::Vm old = vm;
  assign_to_node(vm, node);
  vm.set_phase(pb::PHASE_SCHEDULED);
  add_replicas(nodes(), vm, 0);
  if (vm.spec().placement().strategy() == pb::STRATEGY_ROUND_ROBIN) nodes_.record_round_robin(node);
  nodes_.count_as(old, vm);
}

void simulated_nodes::move(pb::Vm& vm, node_id node) {
  const pb::Vm old = vm;
  if (can_be_replicated(vm) && replica_on(vm, node) == nullptr)
    for (auto& disk : *vm.mutable_disks()) add_replica(disk, node.value(), pb::Disk::COPY_IN_SYNC);
  mark_replica_in_sync(vm, node.value());
  assign_to_node(vm, node);
  nodes_.count_as(old, vm);
}

void simulated_nodes::move_replica(pb::Vm& vm, node_id from, node_id to) {
  const pb::Vm old = vm;
  if (!begin_replica_move(nodes(), vm, from, to, 0)) return;
  mark_replica_in_sync(vm, to.value());
  nodes_.count_as(old, vm);
}

void simulated_nodes::settle_replicas(pb::Vm& vm) {
  constexpr std::uint32_t steps_max =
      2 * (replicas_max + 1);  // each replica is added and dropped at most once
  for (std::uint32_t step = 0; step < steps_max; ++step) {
    const auto wanted = replicas_wanted(nodes(), vm, {});
    const pb::Vm old = vm;
    for (auto& disk : *vm.mutable_disks()) disk.set_is_read(true);
    if (!wanted || !place_replica(vm, *wanted, 0, nodes())) return;
    mark_replica_in_sync(vm, wanted->add());
    nodes_.count_as(old, vm);
  }
}

}  // namespace blixard::state
