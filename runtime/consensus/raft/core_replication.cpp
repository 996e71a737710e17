// Log replication (Raft sections 5.3, 5.4): proposals, appends, their responses, and commit.
#include <algorithm>
#include <utility>

#include "messages/check.hpp"
#include "messages/limits.hpp"
#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/consensus/raft/codec.hpp"
#include "runtime/consensus/raft/core.hpp"

namespace blixard::raft {

// ---------------------------------------------------------------- proposals

tl::expected<log_index, refusal> core::may_append(std::size_t bytes) const {
  // A removed leader accepts no proposals; it only waits until the others have learned of its
  // removal. Neither does a leader during a transfer, so that the target can catch up. A leader
  // that was demoted to learner but does not step down leads as usual.
  if (removal_ || !tracker_.conf().contains(config_.id) || transferee_)
    return tl::unexpected(refusal::dropped);
  const std::uint64_t limit = config_.max_uncommitted_bytes;
  if (limit != 0 && bytes != 0 && uncommitted_bytes_ != 0 && uncommitted_bytes_ + bytes > limit)
    return tl::unexpected(refusal::dropped);
  const std::uint64_t unsynced = config_.max_unsynced_bytes;
  if (unsynced != 0 && bytes != 0 && gate_.unsynced_bytes() >= unsynced)
    return tl::unexpected(refusal::dropped);
  return log_.last().next();
}

void core::append(entry&& e) {
  gate_.log_grew(sizeof(entry) + e.data.size());
  log_.append(std::move(e));
}

log_index core::append_own(entry_kind kind, slice data) {
  const log_index index = log_.last().next();
  uncommitted_bytes_ += data.size();
  append({term_, index, kind, std::move(data)});
  if (injected(bug::own_log_not_gated)) tracker_.find(config_.id)->acknowledge(index);
  replicate_wanted_ = true;
  return index;
}

tl::expected<log_index, refusal> core::propose(slice data) {
  if (is_leader()) {
    if (auto ok = may_append(data.size()); !ok) return ok;
    return append_own(entry_kind::normal, std::move(data));
  }
  if (!lead_) return tl::unexpected(refusal::no_leader);
  if (!config_.forward) return tl::unexpected(refusal::not_leader);
  const bool batch = !messages_.empty() && messages_.back().type == message_type::propose &&
                     messages_.back().to == lead_;
  message& m = batch ? messages_.back() : send(message_type::propose, lead_);
  m.entries.push_back({{}, {}, entry_kind::normal, std::move(data)});
  return log_index{};
}

// A forwarded proposal that cannot be accepted is dropped, like a lost message. Forwarding it again
// could bounce it between two nodes that each consider the other the leader.
void core::on_forwarded_proposals(message& m) {
  if (!is_leader()) return;
  for (entry& e : m.entries) {
    if (!may_append(e.data.size())) return;
    if (e.kind == entry_kind::normal) {
      append_own(entry_kind::normal, std::move(e.data));
    } else if (const auto change = decode_conf_change(e.data)) {
      append_conf(*change, std::move(e.data));
    }
  }
}

// ---------------------------------------------------------------- followers

tl::expected<void, refusal> core::on_append(message& m) {
  if (m.log_index <= commit_ && conflicts_with_committed(m)) {
    diverged_ = true;
    return tl::unexpected(refusal::invalid);
  }
  accept_leader(m.from);
  learn_repair_target(m);
  if (m.log_index < commit_) {
    // The append is stale or a duplicate. Committed entries are the same on both nodes.
    acknowledge_match(m.from, commit_);
    return {};
  }
  if (!log_.matches(m.log_index, m.log_term)) {
    // Find the highest index at which the logs can still match: it lies within the local log, and
    // its term is not above the leader's term at m.log_index. The logs always match up to the
    // commit index.
    const log_index agree =
        std::max(log_.newest_with_term_at_most(m.log_index, m.log_term), commit_);
    message& r = send(message_type::append_resp, m.from);
    r.reject = true;
    r.rejected = m.log_index;
    r.log_index = agree;
    r.log_term = log_.term_at(agree);
    return {};
  }
  const log_index last_new = store_entries(m);
  commit_to(std::min(m.commit, last_new));
  // A response to a notice would normally give the leader no new information.
  if (!m.notice || last_new > matched_ || recovering()) acknowledge_match(m.from, last_new);
  return {};
}

// Records and acknowledges that the local log matches the leader's up to `index`.
void core::acknowledge_match(node_id leader, log_index index) {
  matched_ = std::max(matched_, index);
  acknowledge(leader, index);
  finish_repair();
}

// Appends the entries that are missing locally and returns the index of the message's last entry.
// The first entry with a conflicting term truncates the local log.
log_index core::store_entries(message& m) {
  log_index last_new = m.log_index;
  for (entry& e : m.entries) {
    last_new = e.index;
    if (e.index <= log_.last()) {
      if (log_.term_at(e.index) == e.term) continue;
      CHECK_GT(e.index, commit_);  // Leader Completeness (section 5.4.3)
      log_.truncate(e.index);
      gate_.log_changed(e.index);
      retract_acknowledgements(e.index);
    }
    append(std::move(e));
  }
  if (injected(bug::stale_append_truncates) && last_new < log_.last()) {
    log_.truncate(last_new.next());
    gate_.log_changed(last_new.next());
  }
  return last_new;
}

// Called when the entries from `first` on are discarded. Drops unsent acknowledgements of those
// entries to an earlier leader, because the entries will never become durable.
void core::retract_acknowledgements(log_index first) {
  std::erase_if(messages_, [&](const message& m) {
    return m.type == message_type::append_resp && !m.reject && m.match >= first;
  });
}

void core::acknowledge(node_id to, log_index match) {
  // Merge the acknowledgements of one batch into one message.
  const bool same = !messages_.empty() && messages_.back().type == message_type::append_resp &&
                    messages_.back().to == to && messages_.back().term == term_ &&
                    !messages_.back().reject;
  message& r = same ? messages_.back() : send(message_type::append_resp, to);
  r.match = std::max(r.match, match);
  r.promise_us = promise_us();
  r.repair = repair_;
  r.after = std::max({r.after, gate_.for_log(match), gate_.for_vote()});
}

void core::on_heartbeat(const message& m) {
  accept_leader(m.from);
  learn_repair_target(m);
  finish_repair();
  // The leader's commit index never exceeds what this node acknowledged. If it is beyond the local
  // log, the disk lost entries, and the remaining log may not be the committed one.
  if (m.commit <= last_trusted_index()) commit_to(m.commit);
  message& r = send(message_type::heartbeat_resp, m.from);
  r.context = m.context;
  r.rank = is_waiting_for_disk() ? limits::election_rank_max : config_.election_rank;
  r.after = gate_.for_commit();
  r.promise_us = promise_us();
  // A promise must survive a restart. A durable term shows the restarted node that it may have
  // followed a leader.
  if (r.promise_us != 0) r.after = std::max(r.after, gate_.for_vote());
}

void core::on_snapshot(const message& m) {
  accept_leader(m.from);
  install(m.snapshot);
  acknowledge_match(m.from, commit_);
}

void core::install(const std::shared_ptr<const snapshot>& snap) {
  if (snap->index <= commit_) return;
  if (log_.matches(snap->index, snap->term)) {
    // The log already contains every entry of the snapshot, so only advance the commit index.
    commit_to(snap->index);
    return;
  }
  retract_acknowledgements(commit_.next());
  log_.restore(snap->index, snap->term);
  gate_.snapshot_installed(snap->index);
  commit_ = applied_ = last_output_index_ = snap->index;
  use_conf(snap->conf);
  installed_ = snap;
  set_snapshot(snap);
}

// ---------------------------------------------------------------- responses

void core::on_append_response(const message& m) {
  progress& p = *tracker_.find(m.from);
  p.recent_active = true;
  if (!m.reject) {
    if (m.match <= log_.last()) on_accepted(p, m);
    return;
  }
  // Both sides backtrack by term. The follower named its highest possible match, and the leader
  // goes back to its own newest entry whose term is not above that entry's. A divergent tail costs
  // one probe per term, not one per entry.
  const log_index agree = log_.newest_with_term_at_most(m.log_index, m.log_term);
  if (p.reject(m.rejected, agree)) replicate_wanted_ = true;
}

void core::on_accepted(progress& p, const message& m) {
  const log_index match = m.match;
  const bool updates = p.acknowledge(match);
  if (!updates && !(p.state == progress_state::probe && match == p.match)) return;
  switch (p.state) {
    case progress_state::probe:
      extend_lease(p, {match, p.probe_at}, m.copy ? 0 : m.promise_us);
      p.become_replicate();
      break;
    case progress_state::replicate:
      extend_lease(p, p.window.free_to(match, moment()), m.copy ? 0 : m.promise_us);
      break;
    case progress_state::snapshot:
      if (p.match >= log_.base()) p.become_replicate();
      break;
  }
  replicate_wanted_ = true;
  if (p.match > commit_) maybe_commit();
  if (removal_ && p.match >= removal_ && p.removal_round == 0) round_wanted_ = true;
  finish_transfer_if_caught_up(p);
}

void core::on_heartbeat_response(const message& m) {
  progress& p = *tracker_.find(m.from);
  p.recent_active = true;
  p.rank = m.rank;
  // The peer is reachable, so an unanswered append may have been lost. Allow a retry.
  p.probe_sent = false;
  if (p.state == progress_state::probe || p.match < log_.last()) {
    p.ping = true;
    replicate_wanted_ = true;
  }
  // A restored node may have forgotten a later term.
  if (m.context != 0 && m.context <= round_ && !m.copy) on_round_acknowledged(p, m);
}

// ---------------------------------------------------------------- commit

void core::commit_to(log_index index) {
  if (index <= commit_) return;
  CHECK_LE(index, log_.last());
  // Other nodes rely on this node having committed the configuration, so a restart must not forget
  // the commit.
  if (!log_.confs(commit_, index).empty()) gate_.commit_must_sync();
  if (is_leader() && config_.max_uncommitted_bytes != 0)
    uncommitted_bytes_ -= std::min(uncommitted_bytes_, log_.bytes(commit_.next(), index));
  commit_ = index;
}

// Commits the highest index that a quorum holds, if that entry is from the current term (section
// 5.4.2). The leader counts as one member of the quorum, up to its durable index. The followers can
// form a quorum without it.
void core::maybe_commit() {
  const log_index held{
      tracker_.quorum_of([](const progress& p) { return p.repair == 0 ? p.match.value() : 0; })};
  const log_index index = std::min(held, held <= commit_ ? held : data_limit());
  if (index <= commit_ || index > log_.last()) return;
  if (log_.term_at(index) != term_ && !injected(bug::old_term_committed)) return;
  const bool first_of_term = !committed_in_term();
  commit_to(index);
  replicate_wanted_ = true;
  if (!first_of_term) return;
  for (const waiting_read& read : std::exchange(early_reads_, {})) admit_read(read);
}

// ---------------------------------------------------------------- sending

void core::replicate() {
  replicate_wanted_ = false;
  for (progress& p : tracker_.all())
    if (p.id != config_.id && !can_defer_learner(p)) replicate_to(p);
  learners_due_ = false;
}

// Returns true if `p` is a learner whose entries can wait for the next batch. A learner that is far
// behind receives entries without delay.
bool core::can_defer_learner(const progress& p) const {
  constexpr std::uint64_t behind_max = 4096;
  return config_.learner_ticks != 0 && p.learner && !learners_due_ &&
         p.state == progress_state::replicate && log_.last().value() < p.match.value() + behind_max;
}

void core::replicate_to(progress& p) {
  switch (p.state) {
    case progress_state::snapshot:
      return;
    case progress_state::probe:
      if (!p.probe_sent) send_append(p, append_purpose::entries);
      return;
    case progress_state::replicate:
      break;
  }
  const log_index before = p.next;
  const log_index end = sendable_to(p);
  while (p.state == progress_state::replicate && p.next <= end && !p.window.full())
    send_append(p, append_purpose::entries);
  // If there is nothing to send or the window is full, send an empty append. It delivers the commit
  // index and detects a lost append.
  const bool lost_maybe = p.ping && p.match.next() < p.next;
  if (p.state == progress_state::replicate && p.next == before &&
      (lost_maybe || p.commit_sent < commit_))
    send_append(p, lost_maybe ? append_purpose::ping : append_purpose::notice);
  p.ping = false;
}

// A witness must not store an entry's index and term before the data is safe. If the data were
// lost, the witness would refuse its vote to every surviving node.
log_index core::sendable_to(const progress& p) const {
  return p.witness ? data_limit() : log_.last();
}

// Prepares entries for a witness, which receives only indexes, terms and configuration entries.
// Returns the number of data bytes that remain.
std::uint64_t core::strip_entry_data(std::vector<entry>& entries) {
  std::uint64_t bytes = 0;
  for (entry& e : entries) {
    if (e.kind == entry_kind::normal) e.data = {};
    bytes += e.data.size();
  }
  return bytes;
}

std::uint64_t core::send_append(progress& p, append_purpose what) {
  const log_index previous = p.next.prev();
  if (!log_.knows_term(previous)) {
    send_snapshot(p);
    return 0;
  }
  message& m = send(message_type::append, p.id);
  m.log_index = previous;
  m.log_term = log_.term_at(previous);
  m.commit = commit_;
  m.notice = what == append_purpose::notice;
  p.commit_sent = commit_;
  echo_repair(p, m);
  std::uint64_t bytes = 0;
  log_index end = sendable_to(p);
  if (p.learner && config_.learner_ticks != 0)
    end = std::min(end, log_index{p.next.value() | (learner_block_entries - 1)});
  if (what == append_purpose::entries && p.next <= end) {
    m.entries = spare_entries();
    bytes = log_.copy(p.next, end, config_.max_msg_bytes, m.entries);
    if (p.witness) bytes = strip_entry_data(m.entries);
    p.newest_sent = std::max(p.newest_sent, m.entries.back().index);
  }
  if (p.state == progress_state::probe) {
    p.probe_sent = true;
    if (p.probe_at == 0) p.probe_at = now_;
  } else if (!m.entries.empty()) {
    p.next = m.entries.back().index.next();
    p.window.add(p.next.prev(), bytes, moment());
  }
  return bytes;
}

void core::send_snapshot(progress& p) {
  const bool usable = latest_snapshot_ && latest_snapshot_->index >= log_.base();
  if (!usable || !p.recent_active) {
    // Either no suitable snapshot exists yet, or the peer is not responding, and a snapshot sent
    // now would be out of date when it returns. Retry after the peer's next response.
    p.become_probe();
    p.probe_sent = true;
    return;
  }
  const auto& s = *latest_snapshot_;
  send(message_type::snapshot, p.id).snapshot =
      p.witness ? std::make_shared<const snapshot>(snapshot{s.index, s.term, s.conf, {}})
                : latest_snapshot_;
  p.newest_sent = std::max(p.newest_sent, s.index);
  p.become_snapshot(s.index);
}

}  // namespace blixard::raft
