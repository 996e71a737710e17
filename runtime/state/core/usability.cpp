#include "runtime/state/core/usability.hpp"

#include <algorithm>

#include "messages/domain/levels.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/base/faults/injected_replication_bugs.hpp"
#include "runtime/state/core/level.hpp"

namespace blixard::state {

const pb::Pool* failed_pool_of(const pb::Node& node, const pb::Disk& disk,
                               const pb::Disk::Copy& replica) {
  const auto* pool = pool_on(node, replica.has_move() ? replica.move().from() : disk.pool());
  return pool == nullptr || pool->problem().empty() || injected(replication_bug::pool_ignored)
             ? nullptr
             : pool;
}

usability usability_of(const inventory& in, const pb::Disk& disk, const pb::Disk::Copy& replica) {
  const auto* n = in.find(node_id{replica.node()});
  if (n == nullptr || !is_healthy(*n->info)) return pb::Disk::NODE_UNAVAILABLE;
  if (in.level >= damage_level && failed_pool_of(*n->info, disk, replica) != nullptr)
    return pb::Disk::POOL_UNAVAILABLE;
  if (!is_in_sync(replica) || has_lost_file(replica)) return pb::Disk::OUT_OF_DATE;
  return replica.damaged() ? pb::Disk::DAMAGED : pb::Disk::USABLE;
}

usability usability_of(const inventory& in, const pb::Vm& vm, node_id node) {
  auto worst = vm.disks().empty() ? pb::Disk::OUT_OF_DATE : pb::Disk::USABLE;
  for (const auto& disk : vm.disks()) {
    const auto* replica = replica_on(disk.copies(), node);
    worst = std::max(worst,
                     replica == nullptr ? pb::Disk::OUT_OF_DATE : usability_of(in, disk, *replica));
  }
  return worst;
}

bool has_readable_replica(const inventory& in, const pb::Vm& vm, node_id except) {
  return !vm.disks().empty() && std::ranges::any_of(vm.disks(0).copies(), [&](const auto& c) {
    return c.node() != except.value() && is_readable(usability_of(in, vm, node_id{c.node()}));
  });
}

bool has_worse_replica(const inventory& in, const pb::Vm& vm, node_id node) {
  const auto is_damaged = [node](const pb::Disk& disk) {
    const auto* replica = replica_on(disk.copies(), node);
    return replica != nullptr && replica->damaged();
  };
  return in.level >= early_repair_level && std::ranges::any_of(vm.disks(), is_damaged) &&
         std::ranges::any_of(vm.disks(0).copies(), [&](const auto& c) {
           return usability_of(in, vm, node_id{c.node()}) == pb::Disk::USABLE;
         });
}

bool would_migrate_to_damage(const inventory& in, const pb::Vm& vm, node_id to) {
  return has_worse_replica(in, vm, to) &&
         usability_of(in, vm, node_id{vm.node()}) == pb::Disk::USABLE;
}

void inherit_damage(const inventory& in, pb::Disk& disk, node_id source, node_id target) {
  const auto* from = replica_on(disk.copies(), source);
  const auto could_repair = [&](const pb::Disk::Copy& c) {
    return c.node() != target.value() && usability_of(in, disk, c) == pb::Disk::USABLE;
  };
  if (from == nullptr || !from->damaged() || std::ranges::any_of(disk.copies(), could_repair))
    return;
  for (auto& c : *disk.mutable_copies())
    if (c.node() == target.value()) c.set_damaged(true);
}

}  // namespace blixard::state
