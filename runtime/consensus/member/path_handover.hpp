// Hands leadership to a voter that reaches all nodes, if this leader does not.
//
// Silence alone does not tell a broken path from a dead node, and a new leader would delay the
// failover of a dead one. So the node must show that it is alive:
//
//   node ──"the leader does not answer"──► voter ──path_report::stranded──► leader
//
// The new leader reaches every node, so it has no reason to hand over again. Paths that flap could
// still give it one, and therefore count as working only once a minute.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "runtime/consensus/member/member_context.hpp"

namespace blixard::consensus {

class path_handover {
 public:
  explicit path_handover(member_context& ctx) : ctx_(ctx), times_{ctx.opts.renew_ns()} {}

  /// Call about ten times in each renewal interval.
  void tick();

 private:
  [[nodiscard]] bool reaches_all(node_id voter, std::span<const raft::peer_status> peers) const;
  [[nodiscard]] bool reaches_stranded(node_id voter, std::span<const node_id> stranded) const;

  member_context& ctx_;
  const contact_times times_;
  std::uint64_t since_ns_ = 0;  // since when there has been a better leader; 0 if there is none
};

}  // namespace blixard::consensus
