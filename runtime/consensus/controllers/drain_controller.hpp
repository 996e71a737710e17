// The leader's controller for drains (runtime/state/rules/cluster/drains.hpp). It decides which VMs
// migrate away from a node now, or back to it. VMs migrate in order of priority, a few at a time,
// and the next ones start when those are running. Two VMs of the same anti-affinity group never
// migrate at the same time, even from different nodes, because together they provide one service.
//
// The state machine validates each proposal when it applies it. The controller repeats a proposal
// until it takes effect.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <unordered_map>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/ids.hpp"

namespace blixard::pb {
class Node;
class Vm;
}  // namespace blixard::pb
namespace blixard::state {
class machine;
}

namespace blixard::consensus {

class drain_controller {
 public:
  static constexpr std::size_t plans_per_tick = 64;  // VMs planned per node and tick

  /// Returns the encoded commands to propose. Call only on the leader.
  [[nodiscard]] std::vector<slice> due(const state::machine& m, std::int64_t unix_ms,
                                       std::uint64_t now_ns);

 private:
  /// A migration, tracked from its proposal until the VM runs on the target node.
  struct departure {
    node_id of;         // the node being drained
    node_id from;       // 0 if the VM had already left when tracking began
    std::string group;  // anti-affinity group with its tenant; empty if none
    std::uint64_t since_ns = 0;
  };
  struct tick {
    const state::machine& m;
    std::int64_t unix_ms;
    std::uint64_t now_ns;
  };

  void drop_finished(const tick& t);
  void adopt_running_migrations(const tick& t, const pb::Node& node);
  void propose_migrations(const tick& t, const pb::Node& node, std::vector<slice>& out);
  [[nodiscard]] std::size_t count_in_transit(const state::machine& m, node_id of) const;
  [[nodiscard]] bool group_is_migrating(const pb::Vm& vm) const;

  std::unordered_map<vm_id, std::uint64_t> proposed_;  // monotonic time of the last proposal
  std::unordered_map<vm_id, departure> departures_;
};

}  // namespace blixard::consensus
