// Resynchronises out-of-date replicas, one at a time. The ranges that may differ, according to the
// change maps, are first compared by checksum. Dirty ranges are then copied in rounds, each of
// which starts with a brief pause of the guest.
//
//   compare ─► mark the replica inconsistent ─► pause ─► resume, copy, sync ─► pause ...
//                                                 └─► few or no dirty ranges are left: copy them
//                                                     during the pause, then start mirroring
#include <algorithm>
#include <bit>
#include <string>
#include <utility>

#include "runtime/base/faults/injected_replication_bugs.hpp"
#include "runtime/disks/replication/peer.hpp"
#include "runtime/disks/replication/relay.hpp"
#include "runtime/disks/replication/scan.hpp"

namespace blixard::replication {
namespace {

/// A round of at most this size (1 MiB) is copied while the guest is paused.
constexpr std::uint64_t last_round_ranges = 16;
/// Ranges copied between two syncs (32 MiB), so that no sync takes long.
constexpr std::uint64_t unsynced_max = 512;

void record_comparison(peer& p, range_run ranges, std::uint64_t differ) {
  for (std::uint32_t i = 0; i < ranges.count; ++i)
    if ((differ >> i & 1) != 0) p.ranges.missed.insert(ranges.first + i);
  // Count differences only in a complete replica; they are expected in a new or inconsistent one.
  if (p.known_stamp->status == stamp::condition::complete)
    p.differs += static_cast<std::uint64_t>(std::popcount(differ));
  if (p.differs != 0)
    p.why = "it differs from the local disk in " + std::to_string(p.differs) +
            " blocks of 64 KiB, which are overwritten with the local data";
}

}  // namespace

// --- jobs

std::uint32_t relay::jobs_of(node_id replica) const noexcept {
  return static_cast<std::uint32_t>(std::ranges::count(jobs_, replica, &job::replica));
}

std::uint32_t relay::ranges_in_jobs_of(node_id replica) const noexcept {
  std::uint32_t out = 0;
  for (const auto& j : jobs_)
    if (j.replica == replica) out += j.ranges.count;
  return out;
}

bool relay::is_copying(node_id replica, range_run ranges) const noexcept {
  return std::ranges::any_of(jobs_, [&](const job& j) {
    return j.replica == replica && j.what == action::kind::copy_ranges && j.ranges.overlaps(ranges);
  });
}

void relay::start(job j, clock_ms now_ms) {
  j.number = ++last_job_;
  j.since_ms = now_ms;
  if (auto* const p = find(j.replica); p != nullptr && p->outstanding++ == 0)
    p->last_activity_ms = now_ms;
  actions_.push_back({.what = j.what,
                      .job = j.number,
                      .replica = j.replica,
                      .ranges = j.ranges,
                      .mark = j.mark,
                      .saves = j.saves});
  jobs_.push_back(j);
}

void relay::narrow(std::uint32_t number, const range_runs& runs, std::string discarded_map) {
  const auto j = std::ranges::find(jobs_, number, &job::number);
  if (j == jobs_.end()) return;
  find(j->replica)->discarded_map = std::move(discarded_map);
  auto& ranges = find(j->replica)->ranges;
  for (const auto& run : runs) ranges.unknown.insert(run);
  ranges.may_differ_anywhere = false;
}

void relay::skip_holes(std::uint32_t number, std::uint64_t count) noexcept {
  if (const auto j = std::ranges::find(jobs_, number, &job::number); j != jobs_.end())
    find(j->replica)->ranges.unknown.erase(j->ranges.end(), j->ranges.end() + count);
}

void relay::finished(std::uint32_t number, std::uint64_t result, std::uint64_t now_ms) {
  const auto it = std::ranges::find(jobs_, number, &job::number);
  if (it == jobs_.end()) return;
  const auto j = *it;
  jobs_.erase(it);
  if (j.replica == settings_.self) {
    local_stamp_ = j.mark;
    local_stamp_error_.clear();
    local_stamp_retry_ms_ = 0;
    if (!pending_decision_ || needs_stamp_first(*pending_decision_)) return settle(now_ms);
    const auto decided = *std::exchange(pending_decision_, std::nullopt);
    return apply(decided, now_ms);
  }
  auto& p = *find(j.replica);
  --p.outstanding;
  p.last_activity_ms = now_ms;
  switch (j.what) {
    case action::kind::list_changes:
      if (std::exchange(p.ranges.may_differ_anywhere, false)) p.ranges.unknown.insert_all();
      p.progress = {p.ranges.left(), now_ms};
      break;
    case action::kind::compare:
      record_comparison(p, j.ranges, result);
      break;
    case action::kind::copy_ranges:
      p.ranges.unsynced.insert(j.ranges);
      p.ranges.disputed.erase(j.ranges.first, j.ranges.end());
      round_.copied += j.ranges.count;
      p.window.arrived(j.ranges.count, result);
      release_throttled(now_ms);
      break;
    case action::kind::sync:
      p.ranges.unsynced.clear();  // nothing was copied during the sync
      p.is_synced = true;
      break;
    case action::kind::write_stamp:
      p.known_stamp = j.mark;
      break;
    case action::kind::send_checksums:  // it may have started over meanwhile
      if (p.checksums_part == j.ranges.first)
        p.checksums_part = result != 0 ? std::optional{j.ranges.end()} : std::nullopt;
      break;
    case action::kind::check_ranges:
    case action::kind::verify:
    case action::kind::forward:
    case action::kind::flush:
    case action::kind::answer:
    case action::kind::dial:
    case action::kind::hang_up:
    case action::kind::mark_changed:
    case action::kind::pause_guest:
    case action::kind::resume_guest:
    case action::kind::begin:
    case action::kind::kill_guest:
    case action::kind::go_diskless:
    case action::kind::begin_checksums:
    case action::kind::keep_checksums:
    case action::kind::look_up:
    case action::kind::repair_local:
    case action::kind::repair_remote:
      break;
  }
  settle(now_ms);
}

/// Cancels a replica's jobs and returns their ranges to the sets that they came from.
void relay::drop_jobs(peer& p) {
  for (const auto& j : jobs_) {
    if (j.replica != p.node) continue;
    if (j.what == action::kind::compare) p.ranges.unknown.insert(j.ranges);
    if (j.what == action::kind::copy_ranges) p.ranges.missed.insert(j.ranges);
  }
  std::erase_if(jobs_, [&](const job& j) { return j.replica == p.node; });
  drop_verify_reads(p);
}

// --- rounds

bool relay::is_any_held() const noexcept {
  return std::ranges::any_of(
      peers_, [](const auto& p) { return p && p->status == replica_status::mode::held; });
}

/// A full copy gives way to any other replica.
peer* relay::next_to_resync(clock_ms now_ms) {
  if (guest_ == guest::waits || guest_ == guest::gone) return nullptr;
  const auto urgency_of = [this](const peer* p) {
    if (p == nullptr || !p->connected || p->status != replica_status::mode::out_of_date) return 0;
    const auto turn = recorded_replica(p->node)->turn;
    return turn == turn_state::waiting ? 0 : turn == turn_state::full_copy ? 1 : 2;
  };
  auto* const same = find(resyncing_);
  auto* next = urgency_of(same) != 0 ? same : nullptr;
  for (const auto& p : peers_)
    if (urgency_of(p.get()) > urgency_of(next)) next = p.get();
  if (next != nullptr && next == same) return same;
  if (same != nullptr && same->connected &&
      (round_.size != 0 || same->outstanding != 0 || !same->ranges.todo.empty())) {
    same->retry_ms = now_ms;
    hang_up(*same, "it waits for its turn", now_ms);  // this returns its round to the dirty ranges
    dial(now_ms);
  }
  round_ = {};
  throttled_.clear();
  resyncing_ = next == nullptr ? node_id{} : next->node;
  return next;
}

/// A complete replica waits for its turn before it becomes inconsistent.
bool relay::must_ask_for_turn(const peer& p) const noexcept {
  return round_.size == 0 &&
         needs_turn(recorded_replica(p.node)->turn, p.ranges.missed.count() * range_bytes);
}

void relay::resync(clock_ms now_ms) {
  auto* const p = next_to_resync(now_ms);
  if (drive_ != drive::works) return;
  if (p != nullptr) repair_known_damage();
  if (run_repairs(now_ms)) return;
  if (p == nullptr) return verify(now_ms);
  if (!may_copy_despite_flaws(*p, now_ms)) return end_pause();
  auto& r = p->ranges;
  if (p->needs_pause && guest_ != guest::paused) return request_pause(*p, now_ms);
  p->needs_pause = false;
  if (r.needs_comparison()) return compare(*p, now_ms);
  if (p->checksums_part) {
    end_pause();
    return send_checksums(*p, now_ms);
  }
  if (!r.todo.empty() && r.unsynced.count() < unsynced_max) return start_copy_jobs(*p, now_ms);
  if (jobs_of(p->node) != 0) return;
  if (r.todo.empty() && round_.last) return start_mirroring(*p, now_ms);
  if (!r.unsynced.empty()) {
    r.count_syncing_as_unsynced();
    return start({.what = action::kind::sync, .replica = p->node}, now_ms);
  }
  if (must_ask_for_turn(*p)) return end_pause();
  if (guest_ == guest::paused) return next_round(*p, now_ms);
  if (!r.missed.empty() && !is_marked_inconsistent(*p)) return;  // wait for the "rewrite" proposal
  request_pause(*p, now_ms);
}

void relay::request_pause(peer& p, clock_ms now_ms) {
  // Do not pause while a replica is held, because QMP stop would block on the waiting writes.
  if (is_any_held() && !injected(replication_bug::pause_while_held)) return;
  if (guest_ != guest::runs || pauses_suppressed_) return;
  if (injected(replication_bug::no_pause)) return next_round(p, now_ms);
  guest_ = guest::pausing;
  release_throttled(now_ms);
  actions_.push_back({.what = action::kind::pause_guest});
}

void relay::compare(peer& p, clock_ms now_ms) {
  end_pause();
  const auto has_room = [&] {
    return jobs_of(p.node) < compare_jobs_max && ranges_in_jobs_of(p.node) < compared_ranges_max;
  };
  while (!p.ranges.unread.empty() && has_room())
    start({.what = action::kind::check_ranges,
           .replica = p.node,
           .ranges = p.ranges.unread.take_first(compare_ranges_max)},
          now_ms);
  if (!p.is_synced || p.ranges.may_differ_anywhere) {
    const auto first = p.is_synced ? action::kind::list_changes : action::kind::sync;
    if (jobs_of(p.node) == 0) start({.what = first, .replica = p.node}, now_ms);
    return;
  }
  while (!p.ranges.unknown.empty() && has_room())
    start({.what = action::kind::compare,
           .replica = p.node,
           .ranges = p.ranges.unknown.take_first(compare_ranges_max),
           .mark = *p.known_stamp},
          now_ms);
}

void relay::send_checksums(const peer& p, clock_ms now_ms) {
  if (jobs_of(p.node) == 0)
    start({.what = action::kind::send_checksums,
           .replica = p.node,
           .ranges = {p.checksums_part.value_or(0), 1}},
          now_ms);
}

/// While the guest's writes queue behind the copy, it has about as much in flight as they do.
std::uint32_t relay::window_for(const peer& p, clock_ms now_ms) const noexcept {
  if (now_ms >= round_.shared_until_ms) return p.window.ranges();
  constexpr std::uint32_t beside_small_writes = 4;
  auto out = std::min(beside_small_writes, p.window.ranges());
  for (const auto& o : ops_)
    if ((o.waits & bit(slot_of(p))) != 0 && o.ranges.count > 1) out += o.ranges.count - 1;
  return std::min(out, copy_window::ranges_max);
}

/// The bandwidth limit does not apply while the guest waits for the last round.
void relay::start_copy_jobs(peer& p, clock_ms now_ms) {
  const auto limit =
      round_.last ? 0
                  : stricter_limit(decision_.resync_bandwidth, recorded_replica(p.node)->bandwidth);
  if (p.window.must_drain(jobs_of(p.node) == 0, now_ms)) return;
  const auto window = window_for(p, now_ms);
  while (!p.ranges.todo.empty() && ranges_in_jobs_of(p.node) < window &&
         (limit == 0 || now_ms >= pacer_.next_ms())) {
    auto ranges = p.ranges.todo.take_first(std::clamp(window / 4, 1U, copy_ranges_max));
    // A range whose old content is saved has a job of its own.
    const bool saves = must_save(p, ranges.first);
    std::uint32_t count = 1;
    while (!saves && count < ranges.count && !must_save(p, ranges.first + count)) ++count;
    p.ranges.todo.insert(range_run{ranges.first + count, ranges.count - count});
    ranges.count = count;
    for (const auto& o : ops_)
      if (o.unmarked.overlaps(ranges) && !injected(replication_bug::copy_overtakes_write))
        p.ranges.missed.insert(o.unmarked);
    pacer_.sent(std::uint64_t{ranges.count} * range_bytes, limit, now_ms);
    start({.what = action::kind::copy_ranges, .replica = p.node, .ranges = ranges, .saves = saves},
          now_ms);
  }
}

/// Precondition: the guest is paused, so every write marked dirty has reached the local file.
void relay::next_round(peer& p, clock_ms now_ms) {
  for (auto& o : ops_) o.unmarked = {};
  if (p.ranges.missed.empty()) return start_mirroring(p, now_ms);
  if (!is_marked_inconsistent(p)) return end_pause();
  const auto before = round_.size;
  if (injected(replication_bug::remembered_too_late) && before != 0) p.ranges.missed.clear();
  std::swap(p.ranges.todo, p.ranges.missed);
  if (before == 0) p.progress = {p.ranges.left(), now_ms};
  round_ = {.size = p.ranges.todo.count()};
  // A guest with many writes in flight leaves as many dirty ranges at each pause, so finish when
  // the rounds stop shrinking.
  round_.last = round_.size <= last_round_ranges || (before != 0 && round_.size * 4 > before * 3);
  if (!round_.last) end_pause();
  start_copy_jobs(p, now_ms);
}

/// The replica has all data; from now on it is sent every write.
void relay::start_mirroring(peer& p, clock_ms now_ms) {
  p.status = replica_status::mode::mirroring;
  p.mirroring_since_ms = now_ms;
  p.has_old_writes = true;
  p.may_lack_last_writes = false;
  p.ranges.read_by_guest.clear();
  p.ranges.count_syncing_as_unsynced();
  p.ranges.disputed.clear();
  p.is_overruled = false;
  p.why.clear();
  p.failure.clear();
  resyncing_ = {};
  round_ = {};
  end_pause();
}

void relay::end_pause() {
  if (guest_ != guest::paused || is_repairing()) return;
  guest_ = guest::runs;
  is_paused_for_repair_ = false;
  verifying_.pause_until_ms = 0;
  if (scan_)
    for (auto& [first, reading] : scan_->readings) reading.is_conclusive = false;
  actions_.push_back({.what = action::kind::resume_guest});
}

}  // namespace blixard::replication
