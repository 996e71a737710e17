// Cluster membership. On a leader, this class admits nodes, promotes learners that have caught up,
// removes members and transfers leadership. On every node, it detects that the node itself has been
// removed.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <unordered_map>
#include <vector>

#include "runtime/consensus/member/member_context.hpp"
#include "runtime/consensus/member/voter_set.hpp"

namespace blixard::pb {
class AdminRequest;
}  // namespace blixard::pb

namespace blixard::consensus {

class membership {
 public:
  explicit membership(member_context& ctx);

  // --- administrative requests to the leader
  void join(const origin& from, const pb::AdminRequest& request);
  void remove(const admin_request& request, node_id id);
  void transfer(const origin& from, node_id target);
  void change(const origin& from, const raft::conf_change& change);

  /// Transfers leadership to the most up-to-date voter, which takes over without waiting for an
  /// election timeout. Returns false if there is no such voter or a transfer is already in
  /// progress.
  bool hand_over();
  void on_tick();
  /// Promotes learners and demotes voters as needed. Called periodically.
  void adjust_voters();
  void set_voter_set(voter_set e) { voter_set_ = std::move(e); }
  void on_leader_changed(node_id leader);
  void on_conf_changed(const conf_state& conf);
  [[nodiscard]] std::uint32_t spare_voters(std::vector<raft::peer_status> peers) const;

  // --- removal notices
  /// Notifies `node`, which is not in this node's configuration, that it was removed. Otherwise it
  /// would request votes forever.
  void send_removal_notice(node_id node);
  /// Handles a notice from member `by` that this node has been removed.
  void on_removal_notice(node_id by);
  void leader_contacted() {
    notices_.clear();
    silent_ticks_ = 0;
  }

 private:
  [[nodiscard]] bool is_present(node_id id) const {
    return id == ctx_.core.id() || ctx_.env.is_present(id);
  }
  [[nodiscard]] std::optional<error> check_join(const pb::AdminRequest& request) const;
  [[nodiscard]] std::optional<error> check_remove(node_id id) const;
  void finish_own_removal();
  void probe_voters();
  void remove_member(const origin& from, const frame& request, node_id id);

  member_context& ctx_;
  voter_set voter_set_;
  log_index last_proposed_;  // index of the last proposed configuration change
  /// The commit index at the previous check of the learners; UINT64_MAX before the first check.
  std::uint64_t committed_before_ = UINT64_MAX;
  struct {
    origin from;
    node_id target;
    std::uint64_t until_ns = 0;
  } transfer_;
  struct {
    origin from;
    frame_ptr frame;  // null if there is no pending request
    std::uint64_t until_tick = 0;
  } own_removal_;  // a request to remove this leader; waits for the leadership transfer

  bool was_member_;
  bool removed_ = false;
  std::uint32_t removed_ticks_ = 0;  // ticks as a follower since the removal
  std::uint64_t silent_ticks_ = 0;   // ticks since the leader's last message
  std::unordered_map<node_id, std::uint64_t>
      notified_at_ns_;  // time of the last notice per recipient
  struct notice_span {
    std::uint64_t first_ns = 0;
    std::uint64_t last_ns = 0;
  };
  std::unordered_map<node_id, notice_span> notices_;  // received notices, by sender
};

}  // namespace blixard::consensus
