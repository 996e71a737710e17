// Tracks the mode of each remote replica as decisions arrive, connections open and close, and
// timeouts expire.
#include <algorithm>
#include <limits>

#include "runtime/base/faults/injected_replication_bugs.hpp"
#include "runtime/disks/replication/peer.hpp"
#include "runtime/disks/replication/relay.hpp"

namespace blixard::replication {
namespace {

constexpr std::uint64_t never = std::numeric_limits<std::uint64_t>::max();
/// The delay between connection attempts doubles from the first value up to one of the two limits.
constexpr std::uint64_t retry_first_ms = 100;
constexpr std::uint64_t retry_lost_max_ms = 5'000;
constexpr std::uint64_t retry_failed_max_ms = 60'000;
/// A replica's failure count is reset if it was mirroring for this long.
constexpr std::uint64_t failures_reset_after_ms = 60'000;

constexpr const char* no_answer = "it does not answer";
constexpr const char* too_slow = "its drive is too slow: a write did not complete in time";

std::uint64_t retry_delay(std::uint32_t failures, std::uint64_t max_ms) {
  return std::min(retry_first_ms << std::min(failures, 16U), max_ms);
}

}  // namespace

peer* relay::find(node_id replica) const noexcept {
  for (const auto& p : peers_)
    if (p && p->node == replica) return p.get();
  return nullptr;
}

std::size_t relay::slot_of(const peer& p) const noexcept {
  std::size_t slot = 0;
  while (peers_[slot].get() != &p) ++slot;
  return slot;
}

const replica* relay::recorded_replica(node_id node) const noexcept {
  const auto it = std::ranges::find(decision_.replicas, node, &replica::node);
  return it == decision_.replicas.end() ? nullptr : &*it;
}

/// Returns true if the cluster records the replica as in sync, or a pending proposal could make it
/// so.
bool relay::may_be_in_sync(const peer& p) const noexcept {
  const auto* const known = recorded_replica(p.node);
  if (known != nullptr && known->state == replica_state::in_sync) return true;
  return p.in_sync_proposed_at == decision_.generation &&
         !injected(replication_bug::in_sync_proposal_is_void);
}

// --- decisions

/// While this relay is the writer, each decision must be recorded in the local stamp before it
/// takes effect. That identifies the last writer's replica among all others (has_newer_peer()).
bool relay::needs_stamp_first(const decision& d) const noexcept {
  const auto own = std::ranges::find(d.replicas, settings_.self, &replica::node);
  return d.open && d.opener == settings_.opener && own != d.replicas.end() &&
         own->state == replica_state::in_sync && local_stamp_.basis < basis_of(d.generation) + 1 &&
         drive_ == drive::works && !injected(replication_bug::stamps_compete);
}

void relay::decide(const decision& d, std::uint64_t now_ms) {
  if (has_decision_ &&
      d.generation < (pending_decision_ ? *pending_decision_ : decision_).generation)
    return;
  // Once the cluster has recorded the close, later decisions are for the next relay.
  if (is_writer_ && quiescing_ && !decision_.open && drive_ == drive::works) return;
  if (!needs_stamp_first(d)) {
    pending_decision_.reset();
    return apply(d, now_ms);
  }
  pending_decision_ = d;
  stamp_pending_decision(now_ms);
}

void relay::stamp_pending_decision(clock_ms now_ms) {
  if (drive_ != drive::works) return apply(*std::exchange(pending_decision_, std::nullopt), now_ms);
  const bool is_busy = std::ranges::count(jobs_, settings_.self, &job::replica) != 0;
  if (is_busy || now_ms < local_stamp_retry_ms_) return;
  start({.what = action::kind::write_stamp,
         .replica = settings_.self,
         .mark = {local_stamp_.generation, stamp::condition::complete,
                  basis_of(pending_decision_->generation) + 1}},
        now_ms);
}

void relay::apply(const decision& d, clock_ms now_ms) {
  if (!has_decision_) connect_deadline_ms_ = now_ms + silence_ms;
  has_decision_ = true;
  decision_ = d;
  update_peers();
  if (d.verify != verifying_.id) reset_verification();
  const bool ours =
      (d.open && (d.opener == settings_.opener || injected(replication_bug::any_opener))) ||
      injected(replication_bug::begins_undecided);
  const bool begins = ours && !is_writer_;
  is_writer_ = is_writer_ || ours;
  for (std::size_t slot = 0; slot < peers_max; ++slot)
    if (peers_[slot]) update_mode(slot, now_ms);
  if (begins && guest_ == guest::waits) {
    guest_ = guest::runs;
    actions_.push_back({.what = action::kind::begin});
  }
  settle(now_ms);
}

/// Adds and removes peers to match the replicas in the decision.
void relay::update_peers() {
  for (std::size_t slot = 0; slot < peers_max; ++slot) {
    if (!peers_[slot]) continue;
    const auto* const known = recorded_replica(peers_[slot]->node);
    if (known != nullptr && known->placed == peers_[slot]->placed) continue;
    drop_jobs(*peers_[slot]);
    release(slot);
    actions_.push_back({.what = action::kind::hang_up, .replica = peers_[slot]->node});
    peers_[slot].reset();
  }
  for (const auto& c : decision_.replicas) {
    const auto free = std::ranges::find_if(peers_, [](const auto& p) { return !p; });
    if (c.node == settings_.self || find(c.node) != nullptr || free == peers_.end()) continue;
    *free = std::make_unique<peer>(c, settings_.ranges);
    (*free)->needs_pause = is_writer_ && !injected(replication_bug::compared_at_once);
  }
}

/// Updates a replica's mode after a decision.
void relay::update_mode(std::size_t slot, clock_ms now_ms) {
  auto& p = *peers_[slot];
  // This guest has not written yet, but if an earlier one left the disks open, any replica may
  // differ.
  const bool may_differ = !is_writer_ && decision_.open;
  if (may_differ) p.ranges.may_differ_anywhere = p.may_lack_last_writes = true;
  if (!is_writer_) {
    const bool has_all =
        may_be_in_sync(p) && !decision_.is_rolled_back &&
        (!decision_.open || (settings_.lag_ms == 0 && decision_.opener != any_may_be_newest));
    p.has_old_writes = p.has_old_writes && has_all;
    p.has_old_writes_with = has_all ? recorded_replica(p.node)->stamp : 0;
  }
  if (!may_be_in_sync(p)) {
    if (p.status == replica_status::mode::held) {
      p.status = replica_status::mode::out_of_date;
      release(slot);
    }
    if (p.status == replica_status::mode::mirroring && may_differ)
      p.status = replica_status::mode::out_of_date;
    return;
  }
  if (recorded_replica(p.node)->state == replica_state::in_sync) p.flaws = {};  // now recorded
  if (p.status == replica_status::mode::out_of_date ||
      (p.status == replica_status::mode::mirroring && may_differ)) {
    p.status = replica_status::mode::held;
    p.out_ms = connect_deadline_ms_;
  }
  if (is_writer_) p.out_ms = std::min(p.out_ms, now_ms);
}

// --- links

/// The node names another address when it changes the network. A working connection follows only
/// after a while, because a node that has just started needs time to choose, and not during a
/// migration, which would fail.
void relay::follow_address(peer& p, clock_ms now_ms) {
  constexpr clock_ms settle_ms = 5'000;
  const auto& wanted = recorded_replica(p.node)->address;
  const bool has_moved = wanted != p.address && !wanted.empty();
  if (has_moved && !p.connected) p.retry_ms = 0;
  if (!has_moved || !p.connected || decision_.is_ending || guest_ == guest::gone) {
    p.moves_ms = 0;
    return;
  }
  if (p.moves_ms == 0) p.moves_ms = now_ms + settle_ms;
  if (now_ms < p.moves_ms) return;
  p.retry_ms = now_ms;
  hang_up(p, "it changes to another network", now_ms);
}

void relay::dial(clock_ms now_ms) {
  if (is_finished() || drive_ != drive::works) return;
  for (const auto& p : peers_) {
    if (!p || p->connected || p->dialling || p->retry_ms > now_ms) continue;
    p->dialling = true;
    p->address = recorded_replica(p->node)->address;
    actions_.push_back({.what = action::kind::dial, .replica = p->node});
  }
}

void relay::connected(node_id replica, stamp reported, std::uint64_t now_ms) {
  auto* const p = find(replica);
  if (p == nullptr || !p->dialling) return;
  p->dialling = false;
  p->connected = true;
  p->outstanding = 0;
  p->is_synced = injected(replication_bug::compared_in_cache);
  p->differs = 0;
  p->window = {};
  // No other stamp shows that the file is the same, and unchanged.
  const bool proves_something = reported.status == stamp::condition::complete ||
                                reported.status == stamp::condition::inconsistent;
  const bool ours = proves_something && p->known_stamp &&
                    (reported == *p->known_stamp || reported == p->requested_stamp);
  if (!ours && !injected(replication_bug::claim_believed)) {
    p->ranges.may_differ_anywhere = true;
    // The replica may have been mirroring, and has come back with a different file.
    const bool was_known =
        is_writer_ && p->known_stamp && !injected(replication_bug::compared_at_once);
    p->needs_pause = p->needs_pause || was_known;
  }
  const auto proof = std::exchange(p->has_old_writes_with, 0);
  p->has_old_writes = (ours && p->has_old_writes) ||
                      (proof != 0 && !p->known_stamp && proves(reported, {.stamp = proof}));
  if (injected(replication_bug::compare_skipped)) p->ranges.may_differ_anywhere = false;
  if (reported.status == stamp::condition::complete &&
      !injected(replication_bug::spoils_before_reading))
    p->ranges.unread.insert(p->ranges.missed);
  for (auto& r : repairs_) r.tried &= static_cast<std::uint8_t>(~bit(slot_of(*p)));
  p->checksums_part = 0;
  p->known_stamp = reported;
  p->requested_stamp = reported;
  p->progress = {p->ranges.left(), now_ms};
  if (!is_writer_ && p->status == replica_status::mode::held) check_before_start(*p, now_ms);
  settle(now_ms);
}

/// Before the start: checks the stamp of a replica that the cluster records as in sync. If it
/// connects late, the local one may have been stamped for a proposal about a third replica.
void relay::check_before_start(peer& p, clock_ms now_ms) {
  const auto matches = [&theirs = *p.known_stamp](const stamp& own) {
    return theirs.status == own.status && theirs.generation == own.generation &&
           own.status != stamp::condition::restored;
  };
  if (!proves(*p.known_stamp, *recorded_replica(p.node))) {
    p.why = p.known_stamp->status == stamp::condition::shortened
                ? "its file has lost its end"
                : "its disk is older than expected: was it restored from a backup?";
    p.out_ms = now_ms;
  } else if (decision_.open) {
    return;  // the "open" proposal marks it out of date
  } else if (!matches(local_stamp_) && !matches(settings_.own)) {
    p.why = "it conflicts with the local replica";
    p.out_ms = now_ms;
  } else {
    p.ranges.mark_in_sync();
    p.status = replica_status::mode::mirroring;
    p.mirroring_since_ms = now_ms;
    p.has_old_writes = !decision_.is_rolled_back;
    p.why.clear();
    p.failure.clear();
  }
}

void relay::lost(node_id replica, std::string why, std::uint64_t now_ms) {
  auto* const p = find(replica);
  if (p == nullptr || (!p->connected && !p->dialling)) return;
  p->retry_ms = now_ms + retry_delay(p->failures, retry_lost_max_ms);
  p->failure = why;
  lose(slot_of(*p), std::move(why), now_ms);
  settle(now_ms);
}

void relay::failed(node_id replica, std::string why, std::uint64_t now_ms) {
  if (replica == settings_.self) {
    std::erase_if(jobs_, [&](const job& j) { return j.replica == replica; });
    local_stamp_error_ = std::move(why);
    local_stamp_retry_ms_ = now_ms + retry_first_ms * 5;
    return settle(now_ms);
  }
  auto* const p = find(replica);
  if (p == nullptr || !p->connected) return;
  p->failure = why;
  failed_locally(replica, std::move(why), now_ms);
}

void relay::failed_locally(node_id replica, std::string why, std::uint64_t now_ms) {
  auto* const p = find(replica);
  if (p == nullptr || !p->connected) return;
  postpone(*p, std::move(why), now_ms);
  settle(now_ms);
}

void relay::postpone(peer& p, std::string why, clock_ms now_ms) {
  p.retry_ms = now_ms + retry_delay(p.failures + 3, retry_failed_max_ms);
  hang_up(p, std::move(why), now_ms);
}

/// Precondition: p.retry_ms has been set.
void relay::hang_up(peer& p, std::string why, clock_ms now_ms) {
  actions_.push_back({.what = action::kind::hang_up, .replica = p.node});
  lose(slot_of(p), std::move(why), now_ms);
}

/// Handles a closed connection. Precondition: p.retry_ms has been set.
void relay::lose(std::size_t slot, std::string why, clock_ms now_ms) {
  auto& p = *peers_[slot];
  const bool was_stable = p.status == replica_status::mode::mirroring &&
                          now_ms - p.mirroring_since_ms >= failures_reset_after_ms;
  p.failures = was_stable ? 0 : p.failures + 1;
  p.connected = false;
  p.dialling = false;
  p.outstanding = 0;
  p.awaits_repair = false;
  p.flush = {};
  p.first_late += static_cast<std::uint32_t>(p.late.size());
  p.late.clear();
  p.delayed.clear();
  p.late_ranges = 0;
  p.late_flush.reset();
  p.why = std::move(why);
  if (p.status == replica_status::mode::mirroring) p.discarded_map.clear();
  drop_jobs(p);
  p.ranges.lost();
  if (p.status == replica_status::mode::mirroring) {
    p.status = replica_status::mode::held;
    p.out_ms = is_writer_ ? now_ms : connect_deadline_ms_;
  }
  if (p.status == replica_status::mode::held && may_be_in_sync(p) &&
      !injected(replication_bug::lost_is_out))
    return;
  p.status = replica_status::mode::out_of_date;
  release(slot);
}

void relay::keepalive(node_id replica, std::uint64_t now_ms) {
  if (auto* const p = find(replica)) p->last_activity_ms = now_ms;
}

// --- time

/// Returns the time at which the replica will exceed the allowed lag. The guest is waiting by then,
/// so a replica that keeps making progress gets more time: dropping it would only start a cycle of
/// resynchronisations.
std::uint64_t relay::late_until(const peer& p) const noexcept {
  const bool lacks = !p.late.empty() && p.late.front().acked_ms != 0;
  if (!lacks || injected(replication_bug::late_without_end)) return never;
  const auto due_ms = p.late.front().acked_ms + settings_.lag_ms;
  return std::clamp(p.late_progress_ms + settings_.lag_ms / 4, due_ms, due_ms + stuck_ms);
}

/// Returns why the replica has timed out, or an empty string if it has not.
std::string relay::timeout_reason(const peer& p, clock_ms now_ms) const {
  if (!p.connected || p.outstanding == 0 || injected(replication_bug::silence_ignored)) return {};
  if (now_ms >= p.last_activity_ms + silence_ms) return no_answer;
  const auto its = bit(slot_of(p));
  const auto is_stuck = [&](clock_ms since) { return now_ms >= since + stuck_ms; };
  if (std::ranges::any_of(
          jobs_, [&](const job& j) { return j.replica == p.node && is_stuck(j.since_ms); }))
    return "its resynchronisation has stalled";
  if (late_until(p) <= now_ms) return "it lags further behind than allowed";
  if (!p.late.empty() && is_stuck(p.late_progress_ms)) return too_slow;
  if (p.awaits_repair && is_stuck(repairs_.front().since_ms)) return too_slow;
  const bool awaits_writes = p.status == replica_status::mode::out_of_date ||
                             (p.status == replica_status::mode::mirroring && settings_.lag_ms == 0);
  if (awaits_writes && std::ranges::any_of(ops_, [&](const op_state& o) {
        return (o.waits & its) != 0 && is_stuck(o.since_ms);
      }))
    return too_slow;
  return {};
}

void relay::tick(std::uint64_t now_ms) {
  for (const auto& p : peers_) {
    auto why = p ? timeout_reason(*p, now_ms) : std::string{};
    if (why.empty()) continue;
    // A replica that answers, but slowly, would soon hold up the guest again.
    const auto retry_max_ms = why == no_answer ? retry_lost_max_ms : retry_failed_max_ms;
    p->retry_ms = now_ms + retry_delay(p->failures, retry_max_ms);
    p->failure = why;
    hang_up(*p, std::move(why), now_ms);
  }
  settle(now_ms);
}

std::uint64_t relay::wake_ms() const noexcept {
  auto wake = never;
  const auto at = [&](clock_ms time) {  // for timers that any call to settle() handles
    if (time > settled_ms_) wake = std::min(wake, time);
  };
  at(local_stamp_retry_ms_);
  at(pacer_.next_ms());
  at(next_repair_ms_);
  at(holding_until_ms_);
  at(verifying_.next_ms);
  at(verifying_.pause_until_ms);
  for (const auto& p : peers_) {
    if (!p) continue;
    if (p->connected && p->outstanding != 0)
      wake = std::min({wake, p->last_activity_ms + silence_ms, late_until(*p)});
    if (!p->connected && !p->dialling) at(p->retry_ms);
    at(p->moves_ms);
    if (p->status == replica_status::mode::held) at(p->out_ms);
  }
  return wake;
}

}  // namespace blixard::replication
