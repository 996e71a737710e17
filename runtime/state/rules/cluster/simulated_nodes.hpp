// Nodes as they will be after things that have not happened yet.
//
// The leader places VMs that wait one after the other, each in the room that those before it have
// left; their entries are applied later. A forecast (forecast.hpp) does the same for a failure that
// may never come. Both rehearse here, so what is foreseen is what is done.
//
// It begins as a copy of an inventory, in O(1), and counts with the state's own code (fleet.hpp).
// Of a VM it changes only what placement reads.
#pragma once

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/placement/placement.hpp"
#include "runtime/state/tables/fleet.hpp"

namespace blixard::state {

/// Where a VM that waits for a node is to go, as apply would choose. `options`: what is listed.
[[nodiscard]] pb::Decision plan_of_start(const inventory& in, const pb::Vm& vm,
                                         plan_options options);

class rehearsal {
 public:
  explicit rehearsal(const inventory& nodes) : nodes_(nodes) {}

  [[nodiscard]] const inventory& nodes() const noexcept { return nodes_.inventory(); }

  /// A node joins, with that id.
  void add(node_id id, const pb::WhatIf::NewNode& wanted);
  /// Precondition of these: the node is known. Its VMs are the caller's to go through.
  void drain(node_id node);
  /// It is up, and takes VMs.
  void undrain(node_id node);
  void fail(node_id node);

  // Each takes a VM as it is counted here, and leaves it as it is counted from then on.
  /// Its node has failed.
  void lose_node(pb::Vm& vm);
  /// It waited, and is given that node.
  void start(pb::Vm& vm, node_id node);
  /// It goes there with its disks, when they have been copied.
  void move(pb::Vm& vm, node_id node);
  /// The leader has had copies of its disks made and dropped, until it wants nothing more.
  void settle_copies(pb::Vm& vm);

 private:
  void slot(pb::Vm& vm, node_id node) const;

  fleet nodes_;
};

}  // namespace blixard::state
