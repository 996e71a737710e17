// Decides whether the cluster can do without some nodes. The status, plans, drains, maintenance,
// removals and a host that shuts down all ask here.
//
// Voters that answer the present leader are not enough, because that leader may be the only node
// that reaches them all. The next leader must itself reach a majority, and every node that runs
// VMs, because it grants their leases:
//
//   1 ──── 3 ──── 2      all three answer the leader 3, but 1 and 2 cannot do without it
//
// If one voter reaches all nodes, it ends up as the leader (consensus/member/path_handover.hpp).
// Otherwise any voter that reaches a majority may win and stay, so the worst of them counts.
// tests/sim/absence.cpp compares the forecast with what happens.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "messages/errc.hpp"
#include "messages/paths.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/condition.hpp"

namespace blixard::state {

using voter_list = google::protobuf::RepeatedPtrField<pb::Voter>;

/// Returns true if both ends report that they cannot rely on their path. One end is not enough,
/// because it reports the same for a while after the other has restarted.
[[nodiscard]] bool is_path_broken(node_id a, const path_report& of_a, node_id b,
                                  const path_report& of_b) noexcept;

class voters {
 public:
  /// O(nodes × voters). If `observer` is empty, no voters are known.
  voters(const inventory& in, const node_observer& observer);
  voters(const inventory& in, voter_list all);

  [[nodiscard]] const voter_list& list() const noexcept { return all_; }
  [[nodiscard]] bool answers(node_id node) const;

  /// Fills in what `out` says about the majority, if the nodes in `out.off` are switched off.
  void count(pb::Forecast& out) const;
  [[nodiscard]] pb::Forecast without(node_id node) const;
  /// The node then no longer counts among the voters. Drained nodes are relied on, so that several
  /// can be drained first, and then removed in turn.
  [[nodiscard]] pb::Forecast after_removal(node_id node) const;
  /// Returns how many more voters can fail, whichever they are, without the loss of the majority.
  [[nodiscard]] std::uint32_t spare() const;

 private:
  /// `remaining` are the voters that a majority is then counted of.
  void count_among(const voter_list& remaining, pb::Forecast& out) const;

  voter_list all_;
  std::vector<std::uint64_t> drained_;   // those of the voters that answer
  std::vector<std::uint64_t> with_vms_;  // those of the nodes that a voter does not reach
};

/// Returns why the other nodes could not go on after the node's removal, if they could not.
[[nodiscard]] std::optional<error> refusal_of_removal(const voters& all, node_id node);

}  // namespace blixard::state
