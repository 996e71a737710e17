// The VM actor's part in storage pools: tells the pool manager what the cluster has recorded for
// this node, and reports what differs (runtime/disks/pools/pool_manager.hpp).
#pragma once

#include <cstdint>
#include <optional>

#include "actors/links.hpp"
#include "messages/schema/cluster.pb.h"
#include "metrics/registry.hpp"
#include "runtime/consensus/member/envelopes.hpp"
#include "runtime/state/core/inventory.hpp"

namespace blixard::actors {

class pools {
 public:
  explicit pools(const shared_info& info);

  /// Call these before the supervisor gets the same update.
  void sync(const consensus::vm_sync& all);
  void update(const consensus::vm_update& u);
  /// Returns the report to propose, if one is due. A lost report is repeated.
  [[nodiscard]] std::optional<pb::Command> tick(std::uint64_t incarnation, std::uint64_t now_ns);

 private:
  void set_node(const pb::Node& node);
  void set_members(const state::inventory& nodes);
  void set_vm(std::uint64_t id, const pb::Vm* vm);

  const shared_info& info_;
  std::uint64_t next_check_ns_ = 0;
  metrics::gauge filling_;
  metrics::gauge unavailable_;
};

/// Returns true if a start of the VM should wait, because another node that is up is moving its
/// replica to another pool. That replica would otherwise become out of date.
[[nodiscard]] bool waits_for_pool_move(const pb::Vm& vm, const state::inventory& nodes);

}  // namespace blixard::actors
