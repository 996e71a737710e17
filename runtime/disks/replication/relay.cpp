#include "runtime/disks/replication/relay.hpp"

#include <algorithm>
#include <utility>

#include "messages/check.hpp"
#include "runtime/base/faults/injected_replication_bugs.hpp"
#include "runtime/disks/replication/peer.hpp"
#include "runtime/disks/replication/scan.hpp"

namespace blixard::replication {
namespace {

/// During a round, the guest may dirty half as many ranges as have been copied, plus this many.
constexpr std::uint64_t dirty_allowance = 16;
constexpr std::uint64_t shared_for_ms = 100;

}  // namespace

void backlog::lost() noexcept {
  missed.insert(todo);
  todo.clear();
  if (!injected(replication_bug::unsynced_forgotten)) {
    missed.insert(unsynced);
    missed.insert(syncing);
  }
  unsynced.clear();
  syncing.clear();
}

void backlog::mark_in_sync() noexcept {
  may_differ_anywhere = false;
  for (auto* set : {&unknown, &unread, &missed, &todo, &unsynced, &syncing}) set->clear();
}

relay::relay(const settings& s) : settings_(s), ops_(s.ops_max), local_stamp_(s.own) {
  CHECK_GT(s.ranges, std::uint64_t{0});
  CHECK_NE(s.opener, std::uint64_t{0});
}

relay::~relay() = default;

// --- writes and flushes

void relay::forward(peer& to, std::uint32_t op, clock_ms now_ms) {
  if (to.outstanding++ == 0) to.last_activity_ms = now_ms;
  actions_.push_back({.what = action::kind::forward, .op = op, .replica = to.node});
}

void relay::write(std::uint32_t op, range_run ranges, std::uint64_t now_ms) {
  auto& o = ops_[op];
  CHECK_EQ(int{o.waits}, 0);
  o.ranges = ranges;
  o.write = ++last_write_;
  o.unmarked = {};
  o.since_ms = now_ms;
  const bool precedes_flush = predictor_.wrote();
  for (std::size_t slot = 0; slot < peers_max; ++slot) {
    auto* const p = peers_[slot].get();
    if (p == nullptr) continue;
    switch (p->status) {
      case replica_status::mode::mirroring:
        if (!injected(replication_bug::unanswered_forgotten)) p->ranges.unsynced.insert(ranges);
        if (settings_.lag_ms != 0) {
          forward_late(slot, op, now_ms);
          break;
        }
        forward(*p, op, now_ms);
        o.waits |= bit(slot);
        if (precedes_flush) send_flush(*p, now_ms);
        break;
      case replica_status::mode::held:
        o.waits |= bit(slot);  // marked dirty when it is released
        break;
      case replica_status::mode::out_of_date:
        write_out_of_date(slot, op, now_ms);
        break;
    }
  }
  answer_if_done(op);
}

/// A flush must make only the acknowledged writes durable. So it shares any flush that was sent
/// behind those, whether that is still in flight or complete.
void relay::flush(std::uint32_t op, std::uint64_t now_ms) {
  auto& o = ops_[op];
  CHECK_EQ(int{o.waits}, 0);
  o.ranges = {};
  o.write = last_acknowledged_ - (injected(replication_bug::flush_shared_too_early) ? 1 : 0);
  o.since_ms = now_ms;
  predictor_.flushed();
  // QEMU also flushes when a guest that is not running is paused. There is no new data then, and
  // delaying the flush would block QEMU from processing the command to resume.
  if (guest_ == guest::waits || guest_ == guest::gone) return answer_if_done(op);
  for (std::size_t slot = 0; slot < peers_max; ++slot) {
    auto* const p = peers_[slot].get();
    if (p == nullptr || p->status == replica_status::mode::out_of_date) continue;
    if (p->status == replica_status::mode::mirroring && settings_.lag_ms != 0) {
      forward_late(slot, op, now_ms);
      continue;
    }
    if (p->status == replica_status::mode::held || p->flush.done < o.write) o.waits |= bit(slot);
    if (p->status == replica_status::mode::mirroring && p->flush.sent < o.write)
      send_flush(*p, now_ms);
  }
  answer_if_done(op);
}

/// A replica completes the earlier writes before it syncs, even those that it has yet to answer.
void relay::send_flush(peer& to, clock_ms now_ms) {
  if (to.outstanding++ == 0) to.last_activity_ms = now_ms;
  to.flush.sent = last_write_;
  actions_.push_back({.what = action::kind::flush, .last_write = last_write_, .replica = to.node});
  if (to.flush.syncing != 0) return;
  to.flush.syncing = last_write_;
  std::swap(to.ranges.syncing, to.ranges.unsynced);
}

void relay::flushed(node_id replica, std::uint64_t last_write, std::uint64_t now_ms) {
  auto* const p = find(replica);
  if (p == nullptr || !p->connected || p->outstanding == 0 || last_write > p->flush.sent) return;
  --p->outstanding;
  p->last_activity_ms = now_ms;
  if (injected(replication_bug::flush_covers_later_writes)) last_write = last_write_;
  p->flush.done = std::max(p->flush.done, last_write);
  if (p->flush.done >= p->flush.syncing) {
    p->flush.syncing = 0;
    p->ranges.syncing.clear();
  }
  if (p->flush.done == last_write_) p->ranges.unsynced.clear();
  const auto its = bit(slot_of(*p));
  for (std::uint32_t op = 0; op < ops_.size(); ++op) {
    auto& o = ops_[op];
    if ((o.waits & its) == 0 || o.ranges.count != 0 || o.write > p->flush.done) continue;
    o.waits &= static_cast<std::uint8_t>(~its);
    answer_if_done(op);
  }
}

// --- asynchronous replication

void relay::forward_late(std::size_t slot, std::uint32_t op, clock_ms now_ms) {
  auto& p = *peers_[slot];
  const auto ranges = ops_[op].ranges;
  const auto number = p.first_late + static_cast<std::uint32_t>(p.late.size());
  const bool may = may_lag(p, now_ms);
  if (p.late.empty()) p.late_progress_ms = now_ms;
  if (p.outstanding++ == 0) p.last_activity_ms = now_ms;
  p.late.push_back({.ranges = ranges, .acked_ms = may ? now_ms : 0});
  p.late_ranges += ranges.count;
  if (ranges.count == 0 && !p.late_flush) {  // this flush covers everything sent before it
    p.late_flush = number;
    std::swap(p.ranges.syncing, p.ranges.unsynced);
  }
  actions_.push_back(
      {.what = action::kind::forward, .op = op, .job = number, .replica = p.node, .late = true});
  if (may) return;
  ops_[op].waits |= bit(slot);
  p.delayed.emplace_back(op, number);
}

/// Returns true if a request may be acknowledged before the replica has it. A quarter of the lag is
/// kept as a margin for acknowledgements that are on their way to the guest.
bool relay::may_lag(const peer& p, clock_ms now_ms) const noexcept {
  if (injected(replication_bug::late_without_end)) return true;
  if (drive_ != drive::works || p.late_ranges >= late_ranges_max ||
      p.late.size() >= late_ranges_max)
    return false;
  const auto acked_ms = p.late.empty() ? 0 : p.late.front().acked_ms;
  return acked_ms == 0 || now_ms < acked_ms + settings_.lag_ms * 3 / 4;
}

bool relay::may_acknowledge(std::uint32_t op, std::uint64_t now_ms) {
  if (settings_.lag_ms == 0 || guest_ == guest::waits || guest_ == guest::gone) return true;
  for (std::size_t slot = 0; slot < peers_max; ++slot) {
    auto* const p = peers_[slot].get();
    if (p == nullptr || p->status == replica_status::mode::out_of_date) continue;
    if (p->status == replica_status::mode::mirroring) {
      if (p->late.empty() || may_lag(*p, now_ms)) continue;
      p->delayed.emplace_back(op, p->first_late + static_cast<std::uint32_t>(p->late.size()) - 1);
    }
    ops_[op].waits |= bit(slot);
  }
  return ops_[op].waits == 0;
}

void relay::arrived(node_id replica, std::uint32_t number, std::uint64_t now_ms) {
  auto* const p = find(replica);
  if (p == nullptr || !p->connected || number - p->first_late >= p->late.size()) return;
  --p->outstanding;
  p->last_activity_ms = p->late_progress_ms = now_ms;
  p->late[number - p->first_late].arrived = true;
  if (p->late_flush == number) {
    p->ranges.syncing.clear();
    p->late_flush.reset();
  }
  while (!p->late.empty() && p->late.front().arrived) {
    p->late_ranges -= p->late.front().ranges.count;
    p->late.pop_front();
    ++p->first_late;
  }
  release_late(slot_of(*p), now_ms);
  if (guest_ == guest::gone || verifying_.pause_until_ms != 0 || drive_ == drive::holding)
    settle(now_ms);
}

/// Acknowledges the delayed requests that have arrived or are now within the allowed lag.
void relay::release_late(std::size_t slot, clock_ms now_ms) {
  auto& p = *peers_[slot];
  while (!p.delayed.empty()) {
    const auto [op, number] = p.delayed.front();
    const auto at = number - p.first_late;
    const bool is_present = at >= p.late.size() || p.late[at].arrived;
    if (!is_present && !may_lag(p, now_ms)) return;
    if (!is_present && p.late[at].acked_ms == 0) p.late[at].acked_ms = now_ms;
    p.delayed.pop_front();
    ops_[op].waits &= static_cast<std::uint8_t>(~bit(slot));
    answer_if_done(op);
  }
}

/// After the guest has stopped: returns true if all its writes are durable on the mirroring
/// replicas. Otherwise starts the missing syncs.
bool relay::has_drained(clock_ms now_ms) {
  if (is_repairing() && drive_ != drive::given_up) return false;
  if ((settings_.lag_ms == 0 && !quiescing_) || injected(replication_bug::late_is_closed))
    return true;
  bool drained = true;
  for (const auto& p : peers_) {
    if (!p || p->status != replica_status::mode::mirroring) continue;
    if (p->late.empty() && p->ranges.unsynced.empty() && p->ranges.syncing.empty()) continue;
    drained = false;
    if (p->late.empty() && jobs_of(p->node) == 0)
      start({.what = action::kind::sync, .replica = p->node}, now_ms);
  }
  return drained;
}

void relay::answered(node_id replica, std::uint32_t op, std::uint64_t now_ms) {
  auto* const p = find(replica);
  if (p == nullptr || !p->connected || p->outstanding == 0) return;
  --p->outstanding;
  p->last_activity_ms = now_ms;
  auto& o = ops_[op];
  const auto its = bit(slot_of(*p));
  if ((o.waits & its) == 0) return;  // QEMU has exited
  if (injected(replication_bug::unanswered_forgotten)) p->ranges.unsynced.insert(o.ranges);
  if (p->status == replica_status::mode::out_of_date &&
      !injected(replication_bug::forwarded_is_synced))
    p->ranges.syncing.insert(o.ranges);
  o.waits &= static_cast<std::uint8_t>(~its);
  answer_if_done(op);
}

void relay::answer_if_done(std::uint32_t op) {
  if (ops_[op].waits != 0) return;
  last_acknowledged_ = std::max(last_acknowledged_, ops_[op].write);
  actions_.push_back({.what = action::kind::answer, .op = op});
}

/// Stops waiting for a replica: the writes that waited for it are marked dirty and acknowledged.
void relay::release(std::size_t slot) {
  if (peers_[slot]->node == resyncing_) throttled_.clear();
  for (std::uint32_t op = 0; op < ops_.size(); ++op) {
    auto& o = ops_[op];
    if ((o.waits & bit(slot)) == 0) continue;
    if (!injected(replication_bug::unanswered_forgotten))
      peers_[slot]->ranges.missed.insert(o.ranges);
    o.waits &= static_cast<std::uint8_t>(~bit(slot));
    answer_if_done(op);
  }
}

// --- writes during a resynchronisation

/// Resynchronisation would never finish if the guest could dirty ranges faster than they are
/// copied.
bool relay::may_mark_dirty(const peer& p, range_run s) const {
  if (p.node != resyncing_ || round_.size == 0 || guest_ != guest::runs || pauses_suppressed_)
    return true;
  if (injected(replication_bug::never_slower)) return true;
  const auto more = p.ranges.missed.lacks(s);
  return more == 0 || p.ranges.missed.count() + more <= round_.copied / 2 + dirty_allowance;
}

/// A write that may not be marked dirty is sent to the replica, unless this round has yet to copy
/// it anyway. It must overtake neither a copy of its ranges nor an earlier write to them.
void relay::write_out_of_date(std::size_t slot, std::uint32_t op, clock_ms now_ms) {
  auto& p = *peers_[slot];
  auto& o = ops_[op];
  if (may_mark_dirty(p, o.ranges)) return p.ranges.missed.insert(o.ranges);
  o.unmarked = o.ranges;
  if (p.ranges.todo.lacks(o.ranges) == 0) return;
  o.waits |= bit(slot);
  const auto overlaps = [&](std::uint32_t earlier) {
    return ops_[earlier].ranges.overlaps(o.ranges);
  };
  if ((is_copying(p.node, o.ranges) && !injected(replication_bug::write_overtakes_copy)) ||
      std::ranges::any_of(throttled_, overlaps))
    return throttled_.push_back(op);
  round_.shared_until_ms = now_ms + shared_for_ms;
  forward(p, op, now_ms);
}

void relay::release_throttled(clock_ms now_ms) {
  for (const auto op : std::exchange(throttled_, {})) {
    const auto slot = slot_of(*find(resyncing_));
    ops_[op].waits &= static_cast<std::uint8_t>(~bit(slot));
    write_out_of_date(slot, op, now_ms);
    answer_if_done(op);
  }
}

// --- the guest

void relay::paused(std::uint64_t now_ms) {
  if (guest_ != guest::pausing) return;
  guest_ = guest::paused;
  if (quiescing_) return stop_serving(true, now_ms);
  settle(now_ms);
}

void relay::quiesce(std::uint64_t now_ms) {
  if (quiescing_ || guest_ == guest::gone) return;
  quiescing_ = true;
  const bool is_paused = guest_ == guest::paused || guest_ == guest::waits;
  if (is_paused || injected(replication_bug::rests_while_it_runs))
    return stop_serving(true, now_ms);
  settle(now_ms);
}

void relay::suppress_pauses(bool suppressed, std::uint64_t now_ms) {
  if (suppressed == std::exchange(pauses_suppressed_, suppressed)) return;
  // A round cannot end while pauses are suppressed. So stop throttling, and do not compare the next
  // round's size with this one.
  release_throttled(now_ms);
  if (!round_.last) round_ = {};
  settle(now_ms);
}

/// Requests the pause for quiesce(). Not while a replica is held, because QMP stop would block on
/// the waiting writes.
void relay::pause_to_quiesce(clock_ms now_ms) {
  if (!quiescing_ || guest_ != guest::runs || is_any_held() || drive_ == drive::holding) return;
  guest_ = guest::pausing;
  release_throttled(now_ms);
  actions_.push_back({.what = action::kind::pause_guest});
}

void relay::ended(bool clean, std::uint64_t now_ms) {
  has_exited_ = true;
  stop_serving(clean, now_ms);
}

void relay::stop_serving(bool clean, clock_ms now_ms) {
  const auto is_durable = [](const std::unique_ptr<peer>& p) {
    return !p || p->status != replica_status::mode::mirroring ||
           (p->ranges.unsynced.empty() && p->ranges.syncing.empty());
  };
  // In these cases, has_drained() can still request the missing syncs.
  const bool may_ask = settings_.lag_ms != 0 || quiescing_;
  clean_end_ = (clean && (may_ask || std::ranges::all_of(peers_, is_durable))) ||
               injected(replication_bug::killed_is_closed);
  guest_ = guest::gone;
  for (std::uint32_t op = 0; op < ops_.size(); ++op) {
    const bool waited = std::exchange(ops_[op].waits, std::uint8_t{0}) != 0;
    if (waited && quiescing_) answer_if_done(op);  // QEMU is still running; see flush()
  }
  for (const auto& p : peers_)
    if (p) p->delayed.clear();
  throttled_.clear();
  settle(now_ms);
}

bool relay::is_finished() const noexcept {
  if (guest_ != guest::gone || is_repairing()) return false;
  if (drive_ == drive::given_up) return has_exited_ && !can_fail_over() && !must_leave();
  if (drive_ != drive::works) return !decision_.open;
  if (!is_writer_ || !decision_.open || !is_own_in_sync()) return true;
  // The disks of a killed guest stay open, but its acknowledged writes still reach the replicas.
  return !clean_end_ && (settings_.lag_ms == 0 || drained_opener() != 0);
}

std::uint64_t relay::drained_opener() const noexcept {
  const auto may_lack_writes = [](const std::unique_ptr<peer>& p) {
    return p && (p->status == replica_status::mode::held || !p->late.empty());
  };
  const bool is_drained = settings_.lag_ms != 0 && guest_ == guest::gone && is_writer_ &&
                          std::ranges::none_of(peers_, may_lack_writes);
  return is_drained ? settings_.opener : 0;
}

// --- status

std::vector<replica_status> relay::replica_statuses() const {
  const bool good = is_own_in_sync();
  std::vector<replica_status> all{
      {.node = settings_.self,
       .status = good ? replica_status::mode::mirroring : replica_status::mode::out_of_date,
       .connected = true,
       .why = drive_error_.empty() ? local_stamp_error_ : drive_error_}};
  for (const auto& p : peers_) {
    if (!p) continue;
    all.push_back({.node = p->node,
                   .status = p->status,
                   .connected = p->connected,
                   .percent = percent_of(*p),
                   .why = p->why});
  }
  return all;
}

bool relay::may_set_mark() const noexcept {
  const auto has_all_writes = [](const std::unique_ptr<peer>& p) {
    return !p || p->status == replica_status::mode::mirroring ||
           (p->connected && injected(replication_bug::marked_out_of_date));
  };
  return guest_ != guest::waits && guest_ != guest::gone && drive_ == drive::works &&
         std::ranges::all_of(peers_, has_all_writes);
}

bool relay::gets_all_writes(node_id replica) const noexcept {
  const auto* const p = find(replica);
  return p != nullptr && p->status == replica_status::mode::mirroring;
}

}  // namespace blixard::replication
