// The core's startup, tick handling and message dispatch.
#include "runtime/consensus/raft/core.hpp"

#include <algorithm>
#include <utility>

#include "messages/check.hpp"
#include "messages/limits.hpp"
#include "runtime/consensus/raft/confchange.hpp"

namespace blixard::raft {
namespace {

// Returns false for the four message types that are valid in any term and therefore carry none.
bool carries_term(message_type type) noexcept {
  return type != message_type::propose && type != message_type::read_index &&
         type != message_type::read_index_resp && type != message_type::transfer;
}

tl::unexpected<std::string> refuse(std::string why) {
  return tl::unexpected<std::string>(std::move(why));
}

bool comes_from_leader(message_type type) noexcept {
  return type == message_type::append || type == message_type::heartbeat ||
         type == message_type::snapshot;
}

// Returns true if the entries directly follow the previous entry without gaps, and their terms
// neither decrease nor exceed the sender's term.
bool entries_are_valid(const message& m) noexcept {
  log_index expected = m.log_index.next();
  term low = m.log_term;
  for (const entry& e : m.entries) {
    if (e.index != expected || e.term < low || e.term > m.term) return false;
    low = e.term;
    expected = expected.next();
  }
  return true;
}

// No real index or term reaches this value. Rejecting larger values prevents overflow.
constexpr std::uint64_t bound = std::uint64_t{1} << 62;

bool is_within_bounds(const message& m) noexcept {
  // The bound is a power of two, so all values are below it if their bitwise OR is.
  const std::uint64_t bits = m.term.value() | m.log_term.value() | m.log_index.value() |
                             m.commit.value() | m.match.value() | m.rejected.value();
  return bits < bound &&
         (m.snapshot == nullptr || (m.snapshot->index.value() | m.snapshot->term.value()) < bound);
}

bool is_well_formed(const message& m) noexcept {
  if (!is_within_bounds(m)) return false;
  if (carries_term(m.type) && !m.term) return false;
  if (m.type == message_type::append) return entries_are_valid(m);
  if (m.type == message_type::snapshot)
    return m.snapshot != nullptr && !m.snapshot->empty() && check_conf(m.snapshot->conf);
  return true;
}

const std::shared_ptr<const snapshot>& newer(const std::shared_ptr<const snapshot>& a,
                                             const std::shared_ptr<const snapshot>& b) noexcept {
  if (a == nullptr || b == nullptr) return a == nullptr ? b : a;
  return a->index < b->index ? b : a;
}

// Returns the snapshot that the log builds on: the disk's snapshot, or the newest one if the log
// was compacted beyond the disk's.
std::shared_ptr<const snapshot> base_snapshot(const disk_state& disk,
                                              const std::shared_ptr<const snapshot>& latest) {
  const log_index base = disk.snapshot ? disk.snapshot->index : log_index{};
  const bool gap = !disk.entries.empty() && disk.entries.front().index > base.next();
  return gap ? newer(disk.snapshot, latest) : disk.snapshot;
}

}  // namespace

tl::expected<void, std::string> check_start(const config& conf, const disk_state& disk,
                                            log_index applied,
                                            const std::shared_ptr<const snapshot>& latest) {
  if (!conf.id) return refuse("a node id is needed");
  if (conf.heartbeat_ticks == 0 || conf.election_min_ticks <= conf.heartbeat_ticks)
    return refuse("0 < heartbeat_ticks < election_min_ticks must hold");
  if (conf.election_max_ticks < conf.election_min_ticks)
    return refuse("election_max_ticks is below election_min_ticks");
  if (conf.election_rank > limits::election_rank_max) return refuse("election_rank is too large");
  const auto snap = base_snapshot(disk, latest);
  const log_index base = snap ? snap->index : log_index{};
  for (const auto* s : {disk.snapshot.get(), latest.get()})
    if (s != nullptr) {
      if (auto ok = check_conf(s->conf); !ok) return ok;
      if ((s->index.value() | s->term.value()) >= bound)
        return refuse("the snapshot has an impossible term or index");
    }
  if (disk.hard.term.value() >= bound) return refuse("the term is impossible");
  log_index last = base;
  term low;
  for (const entry& e : disk.entries) {
    if (&e == &disk.entries.front() ? e.index > base.next() : e.index != last.next())
      return refuse("the log has a gap before entry " + to_string(e.index));
    if (!e.term || !e.index || e.term < low || e.term.value() >= bound)
      return refuse("entry " + to_string(e.index) + " has an impossible term or index");
    last = e.index;
    low = e.term;
  }
  if (applied != log_index{} && applied < base) return refuse("applied is below the snapshot");
  if (applied > std::max(last, base)) return refuse("applied is above the last entry");
  return {};
}

core::core(const config& conf, const disk_state& disk, log_index applied,
           std::shared_ptr<const snapshot> latest_snapshot)
    : config_(conf),
      log_({}, {}),
      tracker_({conf.max_inflight_msgs, conf.max_inflight_bytes}),
      gate_({}),
      random_(conf.seed),
      latest_snapshot_(std::move(latest_snapshot)),
      next_nonce_((conf.incarnation << 32) + 1) {
  load(disk, applied);
  repair_ = config_.repair;
  election_timeout_ = draw_timeout();
  if (promise_ticks() != 0 && config_.restarted)
    promised_until_ = now_ + std::max(promise_ticks(), config_.restart_hold_ticks);
  wait_for_intact_members();
}

void core::load(const disk_state& disk, log_index applied) {
  const auto snap = base_snapshot(disk, latest_snapshot_);
  if (snap) log_.restore(snap->index, snap->term);
  latest_snapshot_ = newer(latest_snapshot_, snap);

  // The whole log belongs to a superseded history if the entry at the snapshot's index has a
  // different term, or if a later entry has a lower term.
  const term base_term = log_.term_at(log_.base());
  const bool diverged = std::ranges::any_of(disk.entries, [&](const entry& e) {
    return e.index == log_.base() ? e.term != base_term
                                  : e.index > log_.base() && e.term < base_term;
  });
  if (!diverged)
    for (const entry& e : disk.entries)
      if (e.index > log_.base()) log_.append(entry(e));
  gate_ = persist_gate(log_.last());

  term_ = disk.hard.term;
  vote_ = disk.hard.vote;
  if (config_.repair != 0) floor_ = disk.hard.floor;
  // A crash can leave entries or a snapshot without the hard state that was written with them, so
  // raise the term to match. The exception is a node that never had a term and bootstraps from a
  // prepared snapshot: it starts below the snapshot's term.
  const term seen = log_.last() > log_.base() || term_ ? log_.last_term() : term{};
  const bool raised = seen > term_;
  if (raised) {
    term_ = seen;
    vote_ = {};
    gate_.vote_changed();  // make no promise in this term until the term is durable
  }
  applied_ = last_output_index_ = std::max(applied, log_.base());
  CHECK_LE(applied_, log_.last());
  commit_ = std::max(std::min(disk.hard.commit, log_.last()), applied_);
  if (snap) tracker_.set_conf(snap->conf, log_.last().next());
  for (const log_index at : log_.confs(log_.base(), applied_)) apply_conf_entry(at);
  conf_changed_ = false;
  taken_hard_ = hard();
  if (raised) taken_hard_.term = disk.hard.term;
}

message& core::send(message_type type, node_id to) {
  message& m = messages_.emplace_back(type, config_.id, to);
  if (carries_term(type)) m.term = term_;
  m.repair = repair_;
  m.copy = is_restored();
  return m;
}

// ---------------------------------------------------------------- time

void core::tick() {
  ++now_;
  ++election_elapsed_;
  unsynced_ticks_ = gate_.durable() < log_.last() ? unsynced_ticks_ + 1 : 0;
  if (is_leader()) {
    tick_leader();
    return;
  }
  if (election_elapsed_ < election_timeout_) return;
  // A node that cannot campaign keeps counting, so that its promise to the leader (in_lease)
  // expires.
  if (may_campaign() && defers_campaign()) {
    // A new random timeout keeps nodes apart whose syncs end at the same moment.
    lead_ = {};
    election_elapsed_ = 0;
    election_timeout_ = draw_timeout();
    return;
  }
  if (may_campaign())
    (void)campaign();
  else if (recovering())
    poll_for_damage();
}

void core::skip(std::uint64_t ticks) noexcept {
  now_ += ticks;
  promised_until_ += ticks;
  restored_vote_at_ += ticks;
  heartbeat_elapsed_ = static_cast<std::uint32_t>(
      std::min<std::uint64_t>(heartbeat_elapsed_ + ticks, config_.heartbeat_ticks));
}

bool core::has_active_quorum() const {
  const auto active = [&](const progress& p) {
    return std::uint64_t{p.id == config_.id || p.recent_active};
  };
  return tracker_.quorum_of(active) > 0;
}

void core::tick_leader() {
  if (config_.learner_ticks != 0 && now_ % config_.learner_ticks == 0)
    learners_due_ = replicate_wanted_ = true;
  if (election_elapsed_ >= config_.election_min_ticks) {
    election_elapsed_ = 0;
    // A transfer that takes longer than an election timeout has failed. Accept proposals again.
    transferee_ = {};
    const bool lacks_quorum = config_.check_quorum && !has_active_quorum();
    ticks_without_quorum_ = lacks_quorum ? ticks_without_quorum_ + config_.election_min_ticks : 0;
    if (lacks_quorum && ticks_without_quorum_ >= config_.quorum_loss_ticks) {
      become_follower(term_, {});
      return;
    }
    yield_to_faster_disk();
    if (config_.check_quorum || config_.election_rank != 0) tracker_.start_interval();
    yield_to_better_rank();
  }
  if (++heartbeat_elapsed_ >= config_.heartbeat_ticks) {
    heartbeat_elapsed_ = 0;
    send_heartbeats(true);
  }
}

// ---------------------------------------------------------------- messages

tl::expected<void, refusal> core::step(message&& m) {
  if (m.to != config_.id || m.from == config_.id || !m.from || !is_well_formed(m))
    return tl::unexpected(refusal::invalid);
  record_disk_report(m);
  if ((is_response(m.type) || is_unsolicited(m)) && tracker_.find(m.from) == nullptr)
    return tl::unexpected(refusal::unknown_peer);
  learn_commit(m);
  if (carries_term(m.type) && !reconcile_term(m)) return {};
  return dispatch(m);
}

// Compares the message's term with this node's (section 5.1). Returns false if the message needs no
// further handling.
bool core::reconcile_term(const message& m) {
  if (m.term < term_) {
    respond_to_stale_term(m);
    return false;
  }
  if (m.term == term_) return true;
  // A node with a live leader ignores vote requests (thesis section 4.2.3).
  if (asks_for_vote(m.type) && !m.force && in_lease()) return false;
  // A pre-vote request and its grant carry a term that no node has entered yet.
  if (m.type == message_type::prevote || (m.type == message_type::prevote_resp && !m.reject))
    return true;
  const bool waits = m.type == message_type::vote && !is_leader();
  const auto elapsed = election_elapsed_;
  const auto timeout = election_timeout_;
  become_follower(m.term, comes_from_leader(m.type) ? m.from : node_id{});
  // Only a granted vote resets the election timer (section 5.2). Otherwise, candidates that cannot
  // win because their logs are out of date could forever delay a node with a slow clock or a lower
  // priority.
  if (!waits) return true;
  election_elapsed_ = elapsed;
  election_timeout_ = timeout;
  return true;
}

// Responds to a message from an older term with the current term, so that the sender steps down.
void core::respond_to_stale_term(const message& m) {
  switch (m.type) {
    case message_type::vote:
      send(message_type::vote_resp, m.from).reject = true;
      return;
    case message_type::prevote:
      send(message_type::prevote_resp, m.from).reject = true;
      return;
    case message_type::heartbeat:
      send(message_type::heartbeat_resp, m.from);
      return;
    case message_type::append:
    case message_type::snapshot: {
      message& r = send(message_type::append_resp, m.from);
      r.reject = true;
      r.rejected = m.log_index;
      return;
    }
    case message_type::vote_resp:
    case message_type::prevote_resp:
    case message_type::append_resp:
    case message_type::heartbeat_resp:
    case message_type::timeout_now:
    case message_type::propose:
    case message_type::read_index:
    case message_type::read_index_resp:
    case message_type::transfer:
      return;
  }
}

tl::expected<void, refusal> core::dispatch(message& m) {
  // A term cannot have two leaders (section 5.2), so the sender violates the protocol.
  if (is_leader() && comes_from_leader(m.type)) return tl::unexpected(refusal::invalid);
  switch (m.type) {
    case message_type::vote:
    case message_type::prevote:
      on_vote_request(m);
      return {};
    case message_type::append:
      return on_append(m);
    case message_type::heartbeat:
      on_heartbeat(m);
      return {};
    case message_type::snapshot:
      on_snapshot(m);
      return {};
    case message_type::timeout_now:
      on_timeout_now();
      return {};
    case message_type::propose:
      on_forwarded_proposals(m);
      return {};
    case message_type::read_index:
      on_read_request(m);
      return {};
    case message_type::read_index_resp:
      on_read_response(m);
      return {};
    case message_type::transfer:
      if (is_leader()) (void)start_transfer(m.target);
      return {};
    case message_type::vote_resp:
    case message_type::prevote_resp:
    case message_type::append_resp:
    case message_type::heartbeat_resp:
      return dispatch_response(m);
  }
  return tl::unexpected(refusal::invalid);
}

tl::expected<void, refusal> core::dispatch_response(const message& m) {
  const bool vote = m.type == message_type::vote_resp || m.type == message_type::prevote_resp;
  if (vote) {
    on_vote_response(m);
    return {};
  }
  if (!is_leader()) return {};
  track_repair(*tracker_.find(m.from), m.repair);
  if (m.type == message_type::append_resp)
    on_append_response(m);
  else
    on_heartbeat_response(m);
  return {};
}

tl::expected<void, refusal> core::report(node_id peer, report_kind what) {
  progress* p = tracker_.find(peer);
  if (p == nullptr) return tl::unexpected(refusal::unknown_peer);
  if (!is_leader() || peer == config_.id) return {};
  if (what == report_kind::unreachable) {
    if (p->state == progress_state::replicate) p->become_probe();
    return {};
  }
  if (p->state != progress_state::snapshot) return {};
  if (what == report_kind::snapshot_failed) p->pending_snapshot = {};
  p->become_probe();
  // Pause until the peer acknowledges the snapshot or a heartbeat.
  p->probe_sent = true;
  return {};
}

void core::set_snapshot(std::shared_ptr<const snapshot> snap) {
  latest_snapshot_ = newer(latest_snapshot_, snap);
}

tl::expected<void, refusal> core::compact(log_index first) {
  if (first <= log_.first()) return {};
  if (first > applied_.next() || first > gate_.untaken()) return tl::unexpected(refusal::invalid);
  log_.compact(first);
  return {};
}

}  // namespace blixard::raft
