// Plays the part of the nodes that copy the disks which no guest has open.
#pragma once

#include <vector>

#include "runtime/disks/replication/idle_replicas.hpp"
#include "runtime/state/core/usability.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state::testing {

/// Returns what the node proposes once all of its tasks have ended, successfully unless `unfit`.
inline std::vector<pb::Command> idle_proposals_of(fixture& f, std::uint64_t id,
                                                  bool unfit = false) {
  replication::idle_replicas node{node_id{id}};
  for (const auto& vm : f.sm.vms_after({}, 1000)) node.put(vm_id{vm->id()}, vm);
  node.put(f.sm.trash_on(node_id{id}));
  const auto unattached = f.ask(from_text<pb::Query>("disk_list {}"));
  for (const auto& one : unattached.disks().items())
    node.put(one.key(), std::make_shared<const pb::NamedDisk>(one));
  const auto in = f.sm.inventory();
  const auto address_of = [&](node_id of) {
    return is_healthy(*in->find(of)->info) ? &in->find(of)->info->address() : nullptr;
  };
  const auto usability_here = [&](const pb::Disk& disk, const pb::Disk::Copy& replica) {
    return usability_of(*in, disk, replica);
  };
  for (int round = 0; round < 4; ++round)  // some tasks follow from others
    for (const auto& task : node.next(address_of, usability_here).tasks) {
      node.finish(task, unfit);
      if (task.rules.may_be_alone)
        (void)node.report(
            task, {.result = replication::proposal{.verify = task.rules.verify,
                                                   .judged = replication::judged_blocks{}}});
    }
  std::vector<pb::Command> out;
  for (const auto& change : node.next(address_of, usability_here).changes) {
    *out.emplace_back().mutable_copies_change() = change;
    out.back().mutable_copies_change()->set_incarnation(f.node(id).incarnation());
  }
  return out;
}

}  // namespace blixard::state::testing
