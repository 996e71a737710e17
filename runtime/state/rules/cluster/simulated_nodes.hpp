// Simulates the effect of placements and node changes that have not been applied.
//
// The leader places pending VMs one after another, each in the capacity that the previous ones
// left, before any of their entries is applied. A forecast (forecast.hpp) does the same for a
// hypothetical failure. Both use this class, so the forecast matches what the leader would do.
//
// A simulation starts as an O(1) copy of an inventory and uses the state's own accounting code
// (fleet.hpp). It changes only those fields of a VM that placement reads.
#pragma once

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/placement/placement.hpp"
#include "runtime/state/tables/fleet.hpp"

namespace blixard::state {

class shared_rankings;

/// Chooses a node for a pending VM, as applying the entry would. `options` controls how many nodes
/// the decision lists, and may name further nodes to avoid. `shared` only saves time.
[[nodiscard]] pb::Decision plan_pending_vm(const inventory& in, const pb::Vm& vm,
                                           plan_options options, shared_rankings* shared = nullptr);

class simulated_nodes {
 public:
  explicit simulated_nodes(const inventory& nodes) : nodes_(nodes) {}

  [[nodiscard]] const inventory& nodes() const noexcept { return nodes_.inventory(); }

  /// Records the following changes under the next version, as shared_rankings requires. A decision
  /// with that version must not be proposed, because a real entry can get the same one.
  void begin_next_version() noexcept { nodes_.begin(nodes().version.next(), nullptr); }

  /// Adds a node with the given id.
  void add(node_id id, const pb::WhatIf::NewNode& wanted);
  /// Marks the node as draining. For drain(), undrain() and fail(), the node must exist, and the
  /// caller has to handle its VMs.
  void drain(node_id node, bool keeps_replicas = false);
  /// Marks the node as up and accepting VMs.
  void undrain(node_id node);
  void fail(node_id node);

  // Each of the following takes a VM as the simulation currently counts it, and updates both the VM
  // and the accounting.
  /// Takes the VM off its failed node.
  void lose_node(pb::Vm& vm);
  /// Places a pending VM on the node.
  void start(pb::Vm& vm, node_id node);
  /// Migrates the VM and its disks to the node, as if the disks had already been copied.
  void move(pb::Vm& vm, node_id node);
  /// Moves a replica, as if it had already been copied. settle_replicas() removes the old one.
  void move_replica(pb::Vm& vm, node_id from, node_id to);
  /// Adds and drops replicas of the VM's disks as the leader would, until no change is needed.
  void settle_replicas(pb::Vm& vm);

 private:
  void assign_to_node(pb::Vm& vm, node_id node) const;

  fleet nodes_;
};

}  // namespace blixard::state
