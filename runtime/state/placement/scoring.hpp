// Scores and orders the nodes that fit a request. Internal to placement and ranking, whose results
// must be identical, so it uses only integers.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "messages/ids.hpp"
#include "runtime/state/core/inventory.hpp"

namespace blixard::pb {
class Decision;
class VmSpec;
}  // namespace blixard::pb

namespace blixard::state {

struct request;

/// A node that fits. Scores are in millionths. `tie` is unique per node.
struct scored {
  node_id node;
  std::int64_t score = 0;
  std::uint64_t tie = 0;
  std::int64_t handicap = 0;  // already subtracted from the score
};

[[nodiscard]] inline bool is_better(const scored& a, const scored& b) noexcept {
  return a.score != b.score ? a.score > b.score : a.tie < b.tie;
}

/// Returns part / whole in millionths. Precondition: whole > 0.
[[nodiscard]] std::int64_t share(std::uint64_t part, std::uint64_t whole) noexcept;

/// Returns a penalty if the node's own link is bad, a larger one if the VM would be emulated there,
/// the largest if the VM would have no link, or 0. Such a node comes last, but stays eligible.
[[nodiscard]] std::int64_t handicap_of(const inventory& in, const pb::VmSpec& spec,
                                       const pb::Node& node) noexcept;

/// Returns nullopt if the node does not fit. For round robin the score is 0 or a negative penalty;
/// score_by_turn() adds the rest once all candidates are known.
[[nodiscard]] std::optional<scored> score(const request& r, const node_usage& n);
/// Scores a node that is known to fit.
[[nodiscard]] scored score_fitting(const request& r, const node_usage& n) noexcept;

/// Scans all nodes and returns those that fit, in order of id. Writes the reasons against at most
/// `rejected_max` other nodes to `out`, and the cheapest fix if no node fits.
[[nodiscard]] std::vector<scored> score_all(const request& r, std::size_t rejected_max,
                                            pb::Decision& out);

/// Adds round-robin scores to `candidates`, which must be in order of id. The first node after
/// `last` scores highest.
void score_by_turn(std::vector<scored>& candidates, node_id last);

/// Sorts the best `listed` candidates (at least one) to the front, and leaves the rest unordered.
/// No two candidates compare equal, so the result matches a full sort.
void put_best_first(std::vector<scored>& candidates, std::size_t listed);

/// Writes the first candidate to `out` as the choice, and lists at most `listed_max`. `best` must
/// be sorted that far.
void choose(std::span<const scored> best, std::size_t listed_max, pb::Decision& out);

}  // namespace blixard::state
