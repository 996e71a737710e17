// One member of the cluster: what a node does around its Raft core, written once for the running
// node (actors/raft/raft.hpp) and for the simulator (tests/sim/driver/driver.hpp). Pure: the clock,
// the disk, the state machine and the network are behind `member_environment`.
//
//   frames, commands, reads, ticks ─► core ─┬─► persist ─► disk ─► persisted() ─┐
//                                  ▲        ├─► messages: at once, or when what they promise is
//                                  durable └────────┼──────────────────────────────────◄┘
//                                           └─► committed, confirmed reads ─► state machine
//
// Everything that arrived before a flush is in one output of the core: the commands of one moment
// are one batch on the disk and one append per follower.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "runtime/base/os/lost_ticks.hpp"
#include "runtime/consensus/member/member_context.hpp"
#include "runtime/consensus/member/membership.hpp"
#include "runtime/consensus/member/reads.hpp"
#include "runtime/consensus/member/snapshots.hpp"

namespace blixard::consensus {

class member {
 public:
  /// Payloads of batches below this size are copied before the log keeps them.
  static constexpr std::size_t sparse_bytes = 4 * limits::KiB;

  member(member_environment& to, options how, const raft::config& core,
         const raft::disk_state& disk, log_index applied);

  // --- what arrives. All return at once; consequences leave with flush(), those of persisted() now
  void receive(const raft_frames& in);
  void propose(proposals& list);
  void ask(reads& list);
  void ask(const lease_request& l);
  void administer(const admin_request& request);
  /// A change that is more than a request to join or to remove.
  void change(const raft::conf_change& c);
  void told_removed(node_id by) { membership_.told_removed(by); }
  /// Who can hold a lease, by the replicated state.
  void leaseholders(const std::vector<state::leaseholder>& list) {
    b_.leases.set_nodes(list, b_.to.now_ns());
  }

  /// Who may vote, by the same.
  void voter_set_is(voter_set e) { membership_.set_voter_set(std::move(e)); }

  void persisted(persist_seq seq);
  void applied(log_index index);
  /// Empty: it could not be stored.
  void snapshot_stored(snapshot s);
  void disk_changed(const disk_space& d);

  void tick();
  void flush();
  /// The node is stopping: somebody else may lead.
  void stop();

  // --- what it knows
  [[nodiscard]] const raft::core& core() const noexcept { return b_.core; }
  [[nodiscard]] log_index last() const noexcept { return last_; }
  [[nodiscard]] std::size_t commands_waiting() const noexcept { return b_.commands.size(); }
  [[nodiscard]] bool disk_full() const noexcept { return disk_full_; }
  /// When a leader was heard, or when this node led; 0: never.
  [[nodiscard]] std::uint64_t leader_contact_ns() const noexcept { return leader_contact_ns_; }
  /// The highest index that a leader called committed, also while this node's log ends before it.
  [[nodiscard]] log_index heard_committed() const noexcept { return heard_committed_; }
  /// On a leader: the members, `recent_active` if they have answered within `silent_ns`.
  [[nodiscard]] std::vector<raft::peer_status> peers(std::uint64_t silent_ns);

 private:
  [[nodiscard]] slice keep(slice data, std::size_t arrived_bytes);
  void hear_leader(log_index commit);
  void propose(proposal& p, std::size_t arrived_bytes);
  void refuse_proposal(proposal& p, raft::refusal why);
  void catch_up();
  void run_tick();
  void show_time();

  void hand_out(raft::output& out);
  void persist(raft::output& out);
  void persist_late();
  void install(const snapshot& s);
  void hand_committed(raft::output& out);
  void send_messages(raft::output& out);
  void send_ready();
  void lose(const waiting_commands::one& c);
  void role_changed();
  void declare_down();
  void watch_repair();

  member_context b_;
  read_rounds reads_;
  snapshots snapshots_;
  membership membership_;

  raft::output out_;  // scratch, as the next
  raft::decoded_message incoming_;

  std::uint64_t started_ns_;
  std::uint64_t ticked_ = 0;  // with lease reads: ticks since then that the core had or skipped
  lost_ticks lost_ticks_;     // without them
  bool lease_reads_;

  raft::role role_ = raft::role::follower;
  node_id leader_;
  blixard::term term_;
  std::uint64_t leader_contact_ns_ = 0;
  log_index heard_committed_;

  log_index last_;  // of the log
  /// A commit index that no sync is worth: goes to the disk with the next entries, or some ticks
  /// later.
  std::optional<hard_state> late_hard_;
  persist_seq late_seq_;
  bool disk_full_ = false;
  bool stopping_ = false;
  std::uint64_t beyond_repair_ns_ = 0;  // since when nobody can repair this log; 0: somebody can
  std::vector<admin_request> early_;    // of a leader without a commit in its term
};

}  // namespace blixard::consensus
