// Repairs a node whose disk lost entries that it had acknowledged (based on Alagappan et al.,
// "Protocol-Aware Recovery for Consensus-Based Storage", FAST 2018).
//
// Any lost entry may have been committed by a quorum that depended on this node. Until the node has
// the entries again, it must not help to elect a leader that lacks them. It therefore grants no
// vote and does not campaign. Its acknowledgements show the leader where to continue, but do not
// count toward a commit.
//
// The repair is complete when the node holds a leader's entire log, as of some moment after the
// node's restart, and that leader's term is at least the node's own. This is sufficient because:
// - committed entries that the node acknowledged in earlier terms are in that log (section 5.4.3);
// - entries that it acknowledged in that leader's term came from that log, which only grows.
//
// The repair ID proves "after the restart". The node includes the ID in every response, and the
// leader echoes it together with its last index. An append sent before the crash cannot carry the
// ID. The protocol works however many entries were lost. It does require that term and vote
// survive, which is the storage layer's responsibility.
//
//   damaged node                                  leader
//      |--- response, repair = 42 ------------------>|  resets the node's progress and probes it
//      |<-- append, repair = 42, last index = 97 ----|
//      |    ... until the node durably has the leader's log through index 97
//      |--- acknowledges 97, repair = 0 ------------>|  the node counts toward commits again
#include <algorithm>

#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/consensus/raft/codec.hpp"
#include "runtime/consensus/raft/confchange.hpp"
#include "runtime/consensus/raft/core.hpp"

namespace blixard::raft {

// ---------------------------------------------------------------- the damaged node

void core::learn_repair_target(const message& m) {
  if (repair_ == 0 || (m.repair != repair_ && !injected(bug::repair_by_old_append))) return;
  repair_target_ = std::min(repair_target_.value_or(m.match), m.match);
}

log_index core::last_trusted_index() const noexcept {
  return repair_ == 0 ? log_.last() : std::min(matched_, log_.last());
}

void core::finish_repair() {
  if (repair_ == 0 || !lead_) return;
  if (is_leader()) {
    // This node was elected by restored nodes (core_restored_disk.cpp). Its log counts as intact
    // once the first entry of its term is durable.
    if (gate_.durable() < term_start_) return;
  } else if (!repair_target_ || std::min(matched_, gate_.durable()) < *repair_target_) {
    return;
  }
  repair_ = 0;
  repaired_ = true;
  if (!is_leader()) acknowledge(lead_, matched_);
}

// Returns the configuration at the end of the surviving log, whether committed or not, so that
// every possible voter is contacted. The active configuration may be as old as the snapshot.
conf_state core::newest_known_conf() const {
  conf_state conf = tracker_.conf();
  for (const log_index at : log_.confs(applied_, log_.last()))
    if (const auto change = decode_conf_change(log_.at(at).data))
      if (auto next = apply_change(conf, *change)) conf = std::move(*next);
  return conf;
}

// Called when a recovering node has no leader. Sends pre-vote requests that no peer will grant; the
// responses show which other nodes are damaged.
void core::poll_for_damage() {
  lead_ = {};
  election_elapsed_ = 0;
  election_timeout_ = draw_timeout();
  for (const node_id id : newest_known_conf().voters) {
    if (id == config_.id) continue;
    message& m = send(message_type::prevote, id);
    m.term = next_term();
    m.log_index = log_.last();
    m.log_term = log_.last_term();
  }
}

void core::record_disk_report(const message& m) {
  if (repair_ == 0 || !is_vote_message(m.type)) return;
  std::erase_if(disk_reports_, [&](const disk_report& w) { return w.from == m.from; });
  disk_reports_.push_back({m.from, m.repair != 0, m.copy});
}

bool core::beyond_repair() const {
  if (repair_ == 0 || lead_) return false;
  const conf_state conf = newest_known_conf();
  if (conf.voters.size() < 2) return false;
  const auto reported = [&](node_id id, bool disk_report::*what) {
    return std::ranges::any_of(disk_reports_,
                               [&](const disk_report& w) { return w.from == id && w.*what; });
  };
  const auto intact = [&](node_id id) {
    const bool damaged = id == config_.id || reported(id, &disk_report::damaged);
    return damaged ? vote_result::lost : vote_result::won;
  };
  if (tally(conf, intact) != vote_result::lost) return false;
  // Restored nodes wait for each other, unless a voter reports that it is not a restored node.
  return !is_restored() || std::ranges::any_of(disk_reports_, [&](const disk_report& w) {
    return !w.copy && conf.is_voter(w.from);
  });
}

// ---------------------------------------------------------------- the leader

// Tracks a peer's repair ID. A peer that starts a repair may have lost entries that it
// acknowledged, so the leader resets its progress and probes its log again.
void core::track_repair(progress& p, std::uint64_t repair) {
  if (p.repair == repair) return;
  p.repair = repair;
  if (repair != 0) {
    p.start_over(log_.last().next());
    if (transferee_ == p.id) transferee_ = {};
    replicate_wanted_ = true;
    return;
  }
  maybe_commit();
  finish_transfer_if_caught_up(p);
}

void core::echo_repair(const progress& p, message& m) const {
  m.repair = p.repair;
  if (p.repair != 0) m.match = log_.last();
}

}  // namespace blixard::raft
