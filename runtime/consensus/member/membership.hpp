// Who belongs to the cluster, as far as one member has a say in it: a leader admits nodes, makes
// voters of those that have caught up, removes members, hands leadership over; and everybody finds
// out that it has been removed itself.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <unordered_map>

#include "runtime/consensus/member/member_context.hpp"
#include "runtime/consensus/member/voter_set.hpp"

namespace blixard::pb {
class AdminRequest;
}  // namespace blixard::pb

namespace blixard::consensus {

class membership {
 public:
  explicit membership(member_context& b);

  // --- what administrators ask of the leader
  void join(const origin& from, const pb::AdminRequest& request);
  void remove(const admin_request& request, node_id id);
  void transfer(const origin& from, node_id target);
  void change(const origin& from, const raft::conf_change& change);

  /// The voter that is furthest ahead takes over without waiting for an election timeout. False:
  /// there is none, or leadership is being handed over already.
  bool hand_over();
  void on_tick();
  /// Now and then: who votes.
  void look_at_voters();
  void set_voter_set(voter_set e) { voter_set_ = std::move(e); }
  void leader_is(node_id leader);
  void conf_is(const conf_state& conf);

  // --- of who has been removed
  /// `node` is not a member that this node knows, and asks for votes for ever if nobody tells it.
  void tell_removed(node_id node);
  /// The member `by` says that this node is none any more.
  void told_removed(node_id by);
  void leader_heard() { notices_.clear(); }

 private:
  [[nodiscard]] bool is_there(node_id id) const { return id == b_.core.id() || b_.to.is_there(id); }
  [[nodiscard]] std::optional<error> why_not_join(const pb::AdminRequest& request) const;
  [[nodiscard]] std::optional<error> why_not_remove(node_id id) const;
  void leave();
  void remove_member(const origin& from, const frame& request, node_id id);

  member_context& b_;
  voter_set voter_set_;
  log_index last_proposed_;  // change of the configuration
  /// When learners were last looked at, so much was committed; none: they were not.
  std::uint64_t committed_before_ = UINT64_MAX;
  struct {
    origin from;
    node_id target;
    std::uint64_t until_ns = 0;
  } transfer_;
  struct {
    origin from;
    frame_ptr frame;  // null: nobody asked
    std::uint64_t until_tick = 0;
  } leaving_;  // this leader is to be removed, once somebody else leads

  bool was_member_;
  bool removed_ = false;
  std::uint32_t removed_ticks_ = 0;                        // since then, as a follower
  std::unordered_map<node_id, std::uint64_t> told_at_ns_;  // notices sent, to whom and when
  struct notice_span {
    std::uint64_t first_ns = 0;
    std::uint64_t last_ns = 0;
  };
  std::unordered_map<node_id, notice_span> notices_;  // received, by whom
};

}  // namespace blixard::consensus
