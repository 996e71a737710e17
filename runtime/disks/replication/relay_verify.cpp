// Verifies mirroring replicas against the local file, one at a time, while the guest runs.
//
// A write reaches the local file and the relay at different moments, so a range that differs while
// the guest runs is only a suspect. After two passes few suspects remain. These are compared while
// the guest is paused and the replica has every write; only a mismatch found then counts as a
// difference.
//
// The replica stays in sync even if reads are slow or fail, because verify reads are not jobs and
// have no timeout. The stored checksums may show which side of a difference is damaged
// (repair.hpp). Any other difference is overwritten only if the user has requested a repair.
#include <algorithm>
#include <bit>
#include <memory>
#include <utility>

#include "runtime/base/faults/injected_replication_bugs.hpp"
#include "runtime/disks/replication/peer.hpp"
#include "runtime/disks/replication/relay.hpp"

namespace blixard::replication {
namespace {

constexpr std::uint32_t passes_while_running = 2;
/// The minimum time between two pauses. The gap is also at least ten times the length of the last
/// pause.
constexpr std::uint64_t pause_gap_ms = 200;
/// The deadline of a pause. If it is reached, the next pause may take twice as long.
constexpr std::uint64_t pause_first_ms = 250;
constexpr std::uint32_t pause_doublings_max = 3;
/// Each progress report is a Raft log entry, so both thresholds must be reached before the next
/// one.
constexpr std::uint32_t progress_percent_step = 5;
constexpr std::uint64_t progress_interval_ms = 1'000;

/// An asynchronous replica of a busy guest always lags, so allow longer pauses as the passes add
/// up.
std::uint32_t doublings_for(const scan& s) noexcept {
  constexpr std::uint32_t passes_for_one = 8;
  return std::min(s.passes / passes_for_one, pause_doublings_max);
}

/// Returns true if the replica's lag is small enough for it to catch up within one pause.
bool is_close_behind(const peer& p, clock_ms now_ms) noexcept {
  return p.late.empty() ||
         now_ms < p.late.front().acked_ms + (pause_first_ms << doublings_for(*p.verified));
}

bool is_unverified(const peer& p) noexcept {
  return p.status == replica_status::mode::mirroring && !(p.verified && p.verified->done);
}

}  // namespace

/// Discards the results of the previous verification request.
void relay::reset_verification() {
  for (const auto& p : peers_)
    if (p) p->verified.reset();
  for (auto& one : verify_reads_) one.counts = false;
  for (auto& one : repairs_) one.verified = {};
  verifying_ = {.id = decision_.verify};
}

peer* relay::next_to_verify() const noexcept {
  if (verifying_.id == 0 || guest_ == guest::waits || guest_ == guest::gone) return nullptr;
  const auto it =
      std::ranges::find_if(peers_, [](const auto& p) { return p && is_unverified(*p); });
  return it == peers_.end() ? nullptr : it->get();
}

/// Precondition: no replica is being resynchronised.
void relay::verify(clock_ms now_ms) {
  auto* const p = next_to_verify();
  if (p == nullptr) return end_pause();
  if (!p->verified) p->verified = std::make_unique<scan>(p->node, settings_.ranges);
  auto& s = *p->verified;
  if (guest_ == guest::paused && decision_.uses_checksums && !verifying_.recorded)
    begin_checksums(*p);
  if (guest_ == guest::paused) verify_while_paused(*p, now_ms);
  if (!verify_reads_.empty() || guest_ != guest::runs) return;
  if (!s.unjudged.empty()) {
    const range_run range{range_of(s.unjudged.back()), 1};
    verify_reads_.push_back({.number = ++last_job_, .replica = p->node, .ranges = range});
    return actions_.push_back(
        {.what = action::kind::look_up, .job = last_job_, .replica = p->node, .ranges = range});
  }
  if (std::ranges::count(repairs_, p->node, &pending_repair::verified) != 0) return;
  if (s.failed.empty() && (s.todo.empty() || s.left.size() >= differences_max)) {
    end_pass(*p, now_ms);
    return verify(now_ms);
  }
  if (now_ms < verifying_.next_ms) return;
  if (!s.failed.empty()) return start_verify_read(*p, s.failed.take_first(1), now_ms);
  const bool needs_mark = decision_.uses_checksums && !verifying_.recorded;
  if (!needs_mark && (s.passes < passes_while_running || !is_close_behind(*p, now_ms)))
    return start_verify_read(*p, s.todo.take_first(compare_ranges_max), now_ms);
  if (pauses_suppressed_ || is_any_held()) return;  // see request_pause()
  guest_ = guest::pausing;
  actions_.push_back({.what = action::kind::pause_guest});
}

void relay::begin_checksums(const peer& p) {
  verifying_.recorded = p.node;
  actions_.push_back({.what = action::kind::begin_checksums});
}

void relay::verify_while_paused(peer& p, clock_ms now_ms) {
  auto& v = verifying_;
  auto& s = *p.verified;
  if (v.pause_until_ms == 0) {
    // This pause was requested for another purpose, and is not needed any more.
    if (s.passes < passes_while_running || !verify_reads_.empty()) return end_pause();
    v.pause_since_ms = now_ms;
    v.pause_until_ms = now_ms + (pause_first_ms << std::max(v.timed_out_pauses, doublings_for(s)));
    v.has_read_in_pause = false;
  }
  const bool is_done = v.has_read_in_pause && verify_reads_.empty();
  if (is_done || now_ms >= v.pause_until_ms) {
    v.timed_out_pauses = is_done ? 0 : std::min(v.timed_out_pauses + 1, pause_doublings_max);
    v.next_ms = now_ms + std::max(pause_gap_ms, 10 * (now_ms - v.pause_since_ms));
    return end_pause();
  }
  if (v.has_read_in_pause ||
      (p.late_ranges != 0 && !injected(replication_bug::verified_while_late)))
    return;
  v.has_read_in_pause = true;
  for (auto left = pause_ranges_max; left != 0 && !s.todo.empty(); --left)
    start_verify_read(p, s.todo.take_first(1), now_ms);
  if (verify_reads_.empty()) end_pause();
}

void relay::start_verify_read(const peer& p, range_run ranges, clock_ms now_ms) {
  verify_reads_.push_back({.number = ++last_job_,
                           .replica = p.node,
                           .ranges = ranges,
                           .since_ms = now_ms,
                           .is_conclusive = guest_ == guest::paused});
  actions_.push_back({.what = action::kind::verify,
                      .job = last_job_,
                      .replica = p.node,
                      .ranges = ranges,
                      .records = p.node == verifying_.recorded && p.verified->passes == 0});
}

/// A failed read is narrowed down to single ranges, unless the whole drive seems to be failing.
void relay::note_unreadable(peer& p, range_run ranges, const verify_result& seen) {
  auto& s = *p.verified;
  if (ranges.count > 1 && s.unreadable_locally + s.bad.count() < differences_max)
    return s.failed.insert(ranges);
  if (seen.unreadable_locally) s.unreadable_locally += ranges.count;
  if (seen.unreadable_remotely) {
    s.found.unreadable += ranges.count;
    s.bad.insert(ranges);
  }
  if (decision_.repairs_damage && ranges.count == 1 &&
      seen.unreadable_locally != seen.unreadable_remotely)
    add_repair({.range = ranges.first,
                .target = seen.unreadable_remotely ? p.node : node_id{},
                .verified = p.node});
}

void relay::verify_finished(std::uint32_t number, const verify_result& seen, std::uint64_t now_ms) {
  const auto it = std::ranges::find(verify_reads_, number, &verify_read::number);
  if (it == verify_reads_.end()) return;
  const auto one = *it;
  verify_reads_.erase(it);
  if (!one.counts) return settle(now_ms);
  auto& p = *find(one.replica);
  auto& s = *p.verified;
  const bool is_conclusive = (one.is_conclusive && guest_ == guest::paused) ||
                             injected(replication_bug::verified_while_it_runs);
  const bool has_failed = seen.unreadable_locally || seen.unreadable_remotely;
  if (has_failed) note_unreadable(p, one.ranges, seen);
  for (auto bits = has_failed ? 0 : seen.differ; bits != 0; bits &= bits - 1) {
    const auto range = one.ranges.first + static_cast<unsigned>(std::countr_zero(bits));
    (is_conclusive ? s.bad : s.suspects).insert(range);
    if (!is_conclusive) continue;
    if (s.found.differing++ == 0 || range < s.found.first) s.found.first = range;
    auto found = difference_at(range);
    found.first = seen.local;
    found.second = seen.remote;
    (decision_.uses_checksums ? s.unjudged : s.left).push_back(found);
  }
  // Leave the disks to the guest for at least half of the time.
  const auto pause_ms = s.passes < passes_while_running ? 0 : pause_gap_ms;
  verifying_.next_ms =
      std::max(verifying_.next_ms, now_ms + std::max(pause_ms, now_ms - one.since_ms));
  settle(now_ms);
}

void relay::looked_up(std::uint32_t number, block_sum agreed, std::uint64_t now_ms) {
  const auto it = std::ranges::find(verify_reads_, number, &verify_read::number);
  if (it == verify_reads_.end()) return;
  const auto one = *it;
  verify_reads_.erase(it);
  if (!one.counts) return settle(now_ms);
  auto& s = *find(one.replica)->verified;
  const auto found = judge(s.unjudged.back(), agreed, {settings_.self, one.replica}, s.found);
  s.unjudged.pop_back();
  s.left.push_back(found);
  if (found.damaged && (decision_.repairs_damage || injected(replication_bug::verify_repairs)))
    add_repair({.range = one.ranges.first,
                .fix = {found.first, found.second},
                .target = found.damaged == settings_.self ? node_id{} : found.damaged,
                .verified = one.replica});
  settle(now_ms);
}

/// Precondition: nothing of the current pass is pending.
void relay::end_pass(peer& p, clock_ms now_ms) {
  auto& s = *p.verified;
  s.todo.insert(s.suspects);
  s.suspects.clear();
  ++s.passes;
  if (s.todo.empty() || s.left.size() >= differences_max) end_scan(p, now_ms);
}

void relay::end_scan(peer& p, clock_ms now_ms) {
  auto& s = *p.verified;
  s.done = true;
  s.found.more = !s.todo.empty();
  s.bad.insert(s.todo);
  verifying_.next_ms = now_ms + pause_gap_ms;
  s.found.repaired = s.bad.empty() && s.found.differing + s.found.unreadable != 0;
  // If part of the local file is unreadable, a repair could not finish and would leave the replica
  // inconsistent. If part of it is damaged, the rest of the differences may be too.
  const bool repairs =
      decision_.repair_from == settings_.self && s.unreadable_locally == 0 && s.found.intact == 0;
  if (s.bad.empty() || !(repairs || injected(replication_bug::verify_repairs))) return;
  s.found.repaired = true;
  for (const auto& one : std::exchange(s.left, {}))
    if (decision_.uses_checksums) p.disputed.push_back(range_of(one));
  p.ranges.missed.insert(s.bad);
  // Otherwise, a repair that is interrupted would be completed without these ranges.
  while (!s.bad.empty())
    actions_.push_back(
        {.what = action::kind::mark_changed, .ranges = s.bad.take_first(UINT32_MAX)});
  p.retry_ms = now_ms;
  hang_up(p, "it differs from the local disk, and is being repaired", now_ms);
  dial(now_ms);
}

/// Called when a replica disconnects. Resynchronisation may change it, so partial results are
/// discarded.
void relay::drop_verify_reads(peer& p) {
  std::erase_if(verify_reads_, [&](const verify_read& one) { return one.replica == p.node; });
  if (!p.verified || p.verified->done) return;
  p.verified.reset();
  if (verifying_.recorded == p.node) verifying_.recorded = {};
  for (auto& one : repairs_)
    if (one.verified == p.node) one.verified = {};
}

std::size_t relay::others_with_data() const noexcept {
  return static_cast<std::size_t>(std::ranges::count_if(decision_.replicas, [this](const auto& c) {
    return c.node != settings_.self && (c.state == replica_state::in_sync || c.stamp != 0);
  }));
}

/// Returns a progress report, or the results once all mirroring replicas have been verified.
std::optional<proposal> relay::verify_proposal(clock_ms now_ms) {
  auto& v = verifying_;
  if (v.id == 0) return {};
  proposal w{.what = change::verify, .generation = decision_.generation, .verify = v.id};
  std::uint64_t all = 0;
  std::uint64_t left = 0;
  for (const auto& p : peers_) {
    if (!p || (!p->verified && !is_unverified(*p))) continue;
    all += settings_.ranges;
    if (!p->verified) left += settings_.ranges;
    if (p->verified && p->verified->passes == 0) left += p->verified->todo.count();
    if (!p->verified || !p->verified->done) continue;
    w.found.push_back(p->verified->found);
    w.unreadable = std::max(w.unreadable, p->verified->unreadable_locally);
    w.rewritten += p->verified->rewritten_locally;
    if (decision_.uses_checksums)
      w.differences.insert(w.differences.end(), p->verified->left.begin(), p->verified->left.end());
  }
  if (all == 0) return {};
  if (next_to_verify() == nullptr) {
    if (w.found.empty()) return {};
    if (v.recorded && !std::exchange(v.has_ended_list, true) && have_agreed(w, others_with_data()))
      actions_.push_back({.what = action::kind::keep_checksums});
    return w;
  }
  const auto percent = static_cast<std::uint32_t>(99 * (all - left) / all);
  if (percent >= v.reported_percent + progress_percent_step &&
      now_ms >= v.reported_ms + progress_interval_ms) {
    v.reported_percent = percent;
    v.reported_ms = now_ms;
  }
  return proposal{.what = change::verify,
                  .generation = w.generation,
                  .percent = v.reported_percent,
                  .verify = v.id};
}

}  // namespace blixard::replication
