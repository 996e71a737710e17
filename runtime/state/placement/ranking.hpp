// A decision that moves on with the inventory: what `plan` would say, without asking every node.
//
// A burst of creates of one shape changes one node each. An inventory knows the latest changes and
// what the nodes were before (inventory.hpp), so only those are scored anew, as they were and as
// they are now. Of all candidates the best few hundred are kept in order, and a bound that the
// others are not above:
//
//     best ◄──────────── in order ───────────► worst kept
//                                                         ▲
//     no candidate that is not kept is better than the bound ┘
//
// A node that falls below the bound is forgotten, one that rises above it is kept, and how many fit
// is counted. So the first ones are exactly those of a full scan, until too few are left in order:
// then somebody scans again, once in some hundred creates. Round robin keeps those whose turn comes
// next: a turn moves the bound, not the scores.
//
// Does not move on: where reasons are wanted of nodes that do not fit, or nothing fits (what would
// help may depend on any node), or more has changed than the inventory knows or a scan is worth, or
// a VM on one node changes the scores of its whole zone (`--spread`).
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

/// Candidates kept in order, of 24 bytes. Of as many nodes none is ever forgotten.
inline constexpr std::size_t ranked_max = 512;
/// Nodes scored anew in one step: some 20 us, a tenth of a scan of the nodes of a large cluster.
inline constexpr std::size_t rescored_max = 128;

class ranking {
 public:
  /// Asks every node: `decision` is that of `plan`.
  ranking(const inventory& in, const pb::VmSpec& spec, const plan_options& options);
  ~ranking();
  ranking(const ranking&) = delete;
  ranking& operator=(const ranking&) = delete;

  /// What `plan` says of the inventory that it has moved to last. Changed by `advance`.
  [[nodiscard]] const pb::Decision& decision() const noexcept { return *decision_; }

  /// Memory that it takes.
  [[nodiscard]] std::size_t bytes() const;

  /// Moves on to a newer inventory of the same cluster. False: it is to be made anew, and
  /// `decision` means nothing any more.
  [[nodiscard]] bool advance(const inventory& to);

 private:
  struct changed_node {
    node_id id;
    const node_usage* before;              // without facts: it was not there
    std::optional<std::uint32_t> members;  // of the group before, where that has changed
  };

  /// Whether `a` is to stand before `b`.
  [[nodiscard]] bool precedes(const scored& a, const scored& b) const noexcept;
  /// How long until the node's turn comes, in round robin.
  [[nodiscard]] std::uint64_t turn_of(node_id id) const noexcept;
  /// Whether all that fit are kept, so that the bound means nothing.
  [[nodiscard]] bool has_all() const noexcept { return ranked_.size() == fitting_; }
  void keep_best(std::vector<scored>& all);
  [[nodiscard]] bool find_changes(const inventory& to, std::string_view group);
  [[nodiscard]] bool turn_to(node_id last);
  /// Where it stands, or would stand.
  [[nodiscard]] std::deque<scored>::iterator place_of(const scored& one) noexcept;
  void take_out(const scored& was);
  void put_in(const scored& is);
  [[nodiscard]] bool write();
  [[nodiscard]] bool write_by_turn(std::size_t listed);

  log_index version_;  // of the inventory
  std::unique_ptr<const pb::VmSpec> spec_;
  std::vector<std::uint64_t> avoid_;      // what options_.avoid refers to
  std::vector<std::uint64_t> locations_;  // what options_.homes refers to
  plan_options options_;
  bool by_turn_;
  node_id last_;  // whose turn it was
  std::unique_ptr<pb::Decision> decision_;
  std::size_t fitting_ = 0;
  // The best first. A node that gets a VM often goes from one end to the other: that moves few.
  std::deque<scored> ranked_;
  scored bound_;                       // means something unless has_all()
  std::vector<changed_node> changed_;  // of one step; kept for their memory
  std::vector<scored> first_;
};

}  // namespace blixard::state
