// Grants the turns for rebuilds (messages/domain/rebuild_turns.hpp). Every node tracks the replicas
// that have asked for one, and the leader computes on each tick which of them should be copied.
//
// A copy that a more urgent one displaces keeps what it has copied. One that fails or stalls comes
// last, so it runs only while no other waits for its nodes.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <tuple>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/ids.hpp"
#include "runtime/consensus/member/envelopes.hpp"

namespace blixard::state {
class machine;
}

namespace blixard::consensus {

class turn_controller {
 public:
  /// The full copies in which one node takes part at once, as their source or their target.
  static constexpr std::uint32_t full_copies_max = 2;
  /// A copy reports its progress every 30 s.
  static constexpr std::uint64_t stalled_ns = 90'000'000'000;

  void changed(const vm_update& u);
  /// Call when the state has been replaced.
  void clear() noexcept { has_scanned_ = false; }
  /// Call on every tick. Returns the encoded commands that a leader proposes.
  [[nodiscard]] std::vector<slice> due(const state::machine& m, std::int64_t unix_ms,
                                       std::uint64_t now_ns);
  /// Returns true if the node had a turn at the last tick.
  [[nodiscard]] bool is_rebuilding(node_id node) const { return rebuilding_.contains(node); }

 private:
  struct candidate;
  struct progress {
    std::uint64_t reported = 0;  // only compared
    std::uint64_t since_ns = 0;
    bool is_stalled = false;
  };

  void scan(const state::machine& m);
  [[nodiscard]] std::vector<candidate> candidates(const state::machine& m);
  void find_stalled(std::vector<candidate>& all, std::uint64_t now_ns);

  bool has_scanned_ = false;
  std::set<vm_id> vms_;  // this and the next two: those that may have turns
  std::set<std::string> disks_;
  std::set<std::string> trash_;
  std::string trash_position_;
  std::map<std::tuple<std::uint64_t, std::string, std::uint64_t>, progress> progress_;
  std::set<node_id> rebuilding_;
};

}  // namespace blixard::consensus
