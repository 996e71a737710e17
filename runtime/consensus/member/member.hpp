// One member of the cluster: the logic that drives a node's Raft core. The running node
// (actors/raft/raft.hpp) and the simulator (tests/sim/driver/driver.hpp) both use it. The code is
// pure: it reaches the clock, disk, state machine and network only through `member_environment`.
//
//   frames, commands, ──► core ─┬─► persist ──► disk ──► persisted(), back to the core
//   reads, ticks                ├─► messages: immediately, or once what they promise is durable
//                               └─► committed entries, confirmed reads ──► state machine
//
// All input that arrives before a flush goes into one output of the core. Commands that arrive
// together thus become one batch on disk and one append per follower.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "runtime/base/os/lost_ticks.hpp"
#include "runtime/consensus/member/drive_meter.hpp"
#include "runtime/consensus/member/leader_clock.hpp"
#include "runtime/consensus/member/member_context.hpp"
#include "runtime/consensus/member/membership.hpp"
#include "runtime/consensus/member/path_handover.hpp"
#include "runtime/consensus/member/put_packer.hpp"
#include "runtime/consensus/member/reads.hpp"
#include "runtime/consensus/member/snapshots.hpp"

namespace blixard::consensus {

class member {
 public:
  /// If a batch is smaller than this, its payloads are copied before they are stored in the log.
  static constexpr std::size_t sparse_bytes = 4 * limits::KiB;

  member(member_environment& env, options opts, const raft::config& core,
         const raft::disk_state& disk, log_index applied);

  // --- inputs. None of these blocks. flush() sends their results; persisted() sends immediately.
  void receive(const raft_frames& in);
  void propose(proposals& list);
  void submit(reads& list);
  void submit(const lease_request& l);
  void administer(const admin_request& request);
  /// Proposes a configuration change other than a plain join or removal.
  void change(const raft::conf_change& c);
  void on_removal_notice(node_id by) { membership_.on_removal_notice(by); }
  /// Sets the nodes that can hold a lease, according to the replicated state.
  void leaseholders(const std::vector<state::leaseholder>& list) {
    ctx_.leases.set_nodes(list, ctx_.env.now_ns());
  }

  /// Sets the wanted number of voters and the members' locations, according to the replicated
  /// state.
  void update_voter_set(voter_set e) { membership_.set_voter_set(std::move(e)); }

  void persisted(persist_seq seq);
  /// Reports a sync of the log, or of the probe that an idle node writes (drive_meter.hpp).
  void drive_synced(std::uint64_t took_ns) noexcept { drive_.synced(took_ns); }
  void withhold_leases(std::vector<node_id> nodes) { ctx_.hosts.withhold_leases(std::move(nodes)); }
  void applied(log_index index);
  /// An empty snapshot means that storing it failed.
  void snapshot_stored(snapshot s);
  void disk_changed(const disk_space& d);

  void tick();
  void flush();
  /// Call when the node is stopping. Transfers leadership if this node has it.
  void stop();

  // --- accessors
  [[nodiscard]] const raft::core& core() const noexcept { return ctx_.core; }
  [[nodiscard]] log_index last() const noexcept { return last_; }
  [[nodiscard]] std::size_t commands_waiting() const noexcept { return ctx_.commands.size(); }
  [[nodiscard]] bool disk_full() const noexcept { return disk_full_; }
  [[nodiscard]] drive_status drive() const noexcept { return drive_.status(); }
  [[nodiscard]] const host_reports& hosts() const noexcept { return ctx_.hosts; }
  [[nodiscard]] const clock_view& clock() const noexcept { return clock_.view(); }
  /// Returns when this node last received a message from a leader or was the leader itself; 0 if
  /// never.
  [[nodiscard]] std::uint64_t leader_contact_ns() const noexcept { return leader_contact_ns_; }
  /// Returns the highest commit index received from a leader, even if it is beyond this node's log.
  [[nodiscard]] log_index leader_commit() const noexcept { return leader_commit_; }
  /// On a leader, returns the members' status. `recent_active` is set for those that responded
  /// within `silent_ns`.
  [[nodiscard]] std::vector<raft::peer_status> peers(std::uint64_t silent_ns) {
    return ctx_.peers(silent_ns);
  }
  /// Returns how many more voters can fail, given the result of peers().
  [[nodiscard]] std::uint32_t spare_voters(std::vector<raft::peer_status> seen) const {
    return membership_.spare_voters(std::move(seen));
  }

 private:
  [[nodiscard]] slice copy_if_sparse(slice data, std::size_t arrived_bytes);
  void note_leader_contact(log_index commit);
  [[nodiscard]] std::optional<error> reason_to_refuse(const put_packer::pack& pack);
  void propose(put_packer::pack pack, std::size_t arrived_bytes);
  void refuse_proposal(proposal& p, raft::refusal why);
  void catch_up_ticks();
  void run_tick();
  void update_core_clock();

  void process_output(raft::output& out);
  void persist(raft::output& out);
  void persist_deferred();
  void install(const snapshot& s);
  void dispatch_committed(raft::output& out);
  void send_messages(raft::output& out);
  void send_ready();
  void fail_command(const waiting_commands::pending_command& c);
  void role_changed();
  void adapt_to_drive();
  void hand_over_to_sound_drive();
  void declare_down();
  void exit_if_beyond_repair();

  member_context ctx_;
  put_packer packer_;
  read_rounds reads_;
  snapshots snapshots_;
  membership membership_;
  path_handover handover_{ctx_};
  leader_clock clock_{ctx_};
  drive_meter drive_;

  raft::output out_;  // reused buffer, like incoming_
  raft::decoded_message incoming_;

  std::uint64_t started_ns_;
  std::uint64_t ticked_ = 0;  // with lease reads: ticks run or skipped since started_ns_
  lost_ticks lost_ticks_;     // used without lease reads
  bool lease_reads_;

  raft::role role_ = raft::role::follower;
  node_id leader_;
  blixard::term term_;
  std::uint64_t leader_contact_ns_ = 0;
  log_index leader_commit_;

  log_index last_;  // last index of the log
  /// A new commit index that is not worth a write of its own. It is written with the next entries,
  /// or a few ticks later.
  std::optional<hard_state> deferred_hard_;
  persist_seq deferred_seq_;
  bool disk_full_ = false;
  bool stopping_ = false;
  std::uint64_t beyond_repair_ns_ = 0;  // since when the log is beyond repair; 0 if it is not
  std::vector<admin_request>
      deferred_admin_;  // deferred until the leader's first commit in its term
};

}  // namespace blixard::consensus
