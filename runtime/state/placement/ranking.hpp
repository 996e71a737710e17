// A placement decision that is updated incrementally: it gives the same result as `plan` without
// scoring every node.
//
// In a burst of identical `vm create` requests, each request changes one node. The inventory
// records its latest changes and the previous state of these nodes (inventory.hpp), so only these
// nodes are rescored, in their old and new state. The ranking keeps the best few hundred candidates
// in order, and an upper bound for the rest:
//
//     best ◄──────────── in order ───────────► worst kept
//                                                         ▲
//     no candidate that is not kept is better than the bound ┘
//
// A node that falls below the bound is dropped, a node that rises above it is added, and the number
// of fitting nodes is tracked. The first candidates therefore equal those of a full scan until too
// few are left. The caller must then scan again, about once in several hundred requests. For round
// robin the ranking keeps the nodes whose turn is next, and each turn moves the bound instead of
// the scores.
//
// A ranking cannot be updated, and needs a full scan, if:
// - the caller wants the reasons against rejected nodes;
// - no node fits, because the suggested fix may depend on any node;
// - there are more changes than the inventory records, or so many that a scan is cheaper;
// - the VM forwards host ports or uses host devices;
// - the group is spread over zones (`--spread`), so one VM changes the scores of a whole zone.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string_view>
#include <vector>

#include "messages/ids.hpp"
#include "runtime/state/core/inventory.hpp"
#include "runtime/state/placement/placement.hpp"
#include "runtime/state/placement/scoring.hpp"

namespace blixard::pb {
class Decision;
class VmSpec;
}  // namespace blixard::pb

namespace blixard::state {

/// The maximum number of candidates kept in order, at 24 bytes each.
inline constexpr std::size_t ranked_max = 512;
/// The maximum number of nodes rescored in one update. That takes about 20 us, a tenth of a full
/// scan of a large cluster.
inline constexpr std::size_t rescored_max = 128;

class ranking {
 public:
  /// Scans all nodes. `decision()` then equals the result of `plan`.
  ranking(const inventory& in, const pb::VmSpec& spec, const plan_options& options);
  ~ranking();
  ranking(const ranking& other);
  ranking& operator=(const ranking&) = delete;

  /// Returns false if advance() would fail for this request, whatever has changed.
  [[nodiscard]] static bool can_advance(const pb::VmSpec& spec, const plan_options& o) noexcept;

  /// Returns the result of `plan` for the latest inventory. `advance` changes it.
  [[nodiscard]] const pb::Decision& decision() const noexcept { return *decision_; }

  /// Returns the memory used by the ranking.
  [[nodiscard]] std::size_t bytes() const;

  /// Updates the ranking to a newer inventory of the same cluster. If it returns false,
  /// `decision()` is invalid and the caller must build a new ranking.
  [[nodiscard]] bool advance(const inventory& to);

 private:
  struct changed_node {
    node_id id;
    const node_usage* before;              // `info` is null if the node did not exist
    std::optional<std::uint32_t> members;  // the group's previous count, if it has changed
  };

  /// Returns true if `a` ranks before `b`.
  [[nodiscard]] bool precedes(const scored& a, const scored& b) const noexcept;
  /// Returns the node's distance from the current round-robin position.
  [[nodiscard]] std::uint64_t turn_of(node_id id) const noexcept;
  /// Returns true if every fitting node is kept, in which case the bound is unused.
  [[nodiscard]] bool keeps_all_fitting() const noexcept { return ranked_.size() == fitting_; }
  void keep_best(std::vector<scored>& all);
  [[nodiscard]] bool find_changes(const inventory& to, std::string_view group);
  [[nodiscard]] bool advance_round_robin(node_id last);
  /// Returns the position that the candidate has, or would have, in `ranked_`.
  [[nodiscard]] std::deque<scored>::iterator position_of(const scored& one) noexcept;
  void remove_candidate(const scored& old_score);
  void add_candidate(const scored& new_score);
  [[nodiscard]] bool write();
  [[nodiscard]] bool write_by_turn(std::size_t listed);

  log_index version_;  // the inventory's version
  std::shared_ptr<const pb::VmSpec> spec_;
  std::vector<std::uint64_t> avoid_;      // storage for options_.avoid
  std::vector<std::uint64_t> locations_;  // storage for options_.locations
  plan_options options_;
  bool is_round_robin_;
  node_id last_;  // the node that round robin chose last
  std::unique_ptr<pb::Decision> decision_;
  std::size_t fitting_ = 0;
  // Best first. A node that receives a VM often moves from one end to the other, which is cheap in
  // a deque.
  std::deque<scored> ranked_;
  scored bound_;                       // valid unless has_all()
  std::vector<changed_node> changed_;  // scratch space, reused between updates
  std::vector<scored> first_;
};

}  // namespace blixard::state
