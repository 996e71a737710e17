// Drains, on the leader: which VMs are to leave a node now, or to come back to it
// (runtime/state/rules/cluster/drains.hpp). The most important ones go first, a few at a time: the
// next ones when these run, and never two of one anti-affinity group, from whichever nodes, since
// together they are a service.
//
// What is asked for is decided when it is applied, and asked for again while it is not.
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
  static constexpr std::size_t plans_per_tick = 64;  // of one node's VMs

  /// Encoded commands. To be called while this node leads.
  [[nodiscard]] std::vector<slice> due(const state::machine& m, std::int64_t unix_ms,
                                       std::uint64_t now_ns);

 private:
  /// A VM that was told to move, until it runs where it has gone.
  struct departure {
    node_id of;         // whose drain it is
    node_id from;       // 0: it had left before this node led
    std::string group;  // with its tenant; empty: it is in none
    std::uint64_t since_ns = 0;
  };
  struct tick {
    const state::machine& m;
    std::int64_t unix_ms;
    std::uint64_t now_ns;
  };

  void forget_arrivals(const tick& t);
  void recall(const tick& t, const pb::Node& node);
  void move_some(const tick& t, const pb::Node& node, std::vector<slice>& out);
  [[nodiscard]] std::size_t on_their_way(const state::machine& m, node_id of) const;
  [[nodiscard]] bool is_of_a_group_on_its_way(const pb::Vm& vm) const;

  std::unordered_map<vm_id, std::uint64_t> asked_;  // when, by the monotonic clock
  std::unordered_map<vm_id, departure> departures_;
};

}  // namespace blixard::consensus
