// Verifies mirroring replicas against the local file, one at a time, while the guest runs.
//
// A write reaches the local file and the relay at different moments, so a range that differs while
// the guest runs is only a suspect. After two passes few suspects remain. These are compared while
// the guest is paused and the replica has every write; only a mismatch found then counts as a
// difference.
//
// Verification only reads. The replica stays in sync even if reads are slow or fail, because verify
// reads are not jobs and have no timeout. There is no way to tell which of two differing files is
// correct, so differences are overwritten only if the user has requested a repair.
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
  if (guest_ == guest::paused) return verify_while_paused(*p, now_ms);
  if (!verify_reads_.empty() || now_ms < verifying_.next_ms || guest_ != guest::runs) return;
  if (s.passes < passes_while_running || !is_close_behind(*p, now_ms))
    return start_verify_read(*p, s.todo.take_first(compare_ranges_max), now_ms);
  if (pauses_suppressed_ || is_any_held()) return;  // see request_pause()
  guest_ = guest::pausing;
  actions_.push_back({.what = action::kind::pause_guest});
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
  for (auto left = pause_ranges_max; left != 0 && !s.todo.empty();) {
    const auto ranges = s.todo.take_first(left);
    left -= ranges.count;
    start_verify_read(p, ranges, now_ms);
  }
}

void relay::start_verify_read(const peer& p, range_run ranges, clock_ms now_ms) {
  verify_reads_.push_back({.number = ++last_job_,
                           .replica = p.node,
                           .ranges = ranges,
                           .since_ms = now_ms,
                           .is_conclusive = guest_ == guest::paused});
  actions_.push_back(
      {.what = action::kind::verify, .job = last_job_, .replica = p.node, .ranges = ranges});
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
  if (seen.unreadable_locally) s.unreadable_locally += one.ranges.count;
  if (seen.unreadable_remotely) {
    s.found.unreadable += one.ranges.count;
    s.bad.insert(one.ranges);
  }
  const auto differ = seen.unreadable_locally || seen.unreadable_remotely ? 0 : seen.differ;
  for (auto bits = differ; bits != 0; bits &= bits - 1) {
    const auto range = one.ranges.first + static_cast<unsigned>(std::countr_zero(bits));
    (is_conclusive ? s.bad : s.suspects).insert(range);
    if (is_conclusive && (s.found.differing++ == 0 || range < s.found.first)) s.found.first = range;
  }
  // Leave the disks to the guest for at least half of the time.
  const auto pause_ms = s.passes < passes_while_running ? 0 : pause_gap_ms;
  verifying_.next_ms =
      std::max(verifying_.next_ms, now_ms + std::max(pause_ms, now_ms - one.since_ms));
  if (verify_reads_.empty()) end_pass(p, now_ms);
  settle(now_ms);
}

/// Finishes the current pass if it is complete. Precondition: no verify read is pending.
void relay::end_pass(peer& p, clock_ms now_ms) {
  auto& s = *p.verified;
  const bool is_enough = s.found.differing >= differences_max;
  if (!s.todo.empty() && !is_enough) return;
  s.todo.insert(s.suspects);
  s.suspects.clear();
  ++s.passes;
  if (!s.todo.empty() && !is_enough) return;
  s.done = true;
  s.found.more = !s.todo.empty();
  s.bad.insert(s.todo);
  verifying_.next_ms = now_ms + pause_gap_ms;
  end_pause();
  // If part of the local file is unreadable, a repair could not finish and would leave the replica
  // inconsistent.
  const bool repairs = decision_.repair_from == settings_.self && s.unreadable_locally == 0;
  if (s.bad.empty() || guest_ == guest::gone ||
      !(repairs || injected(replication_bug::verify_repairs)))
    return;
  s.found.repaired = true;
  p.ranges.missed.insert(s.bad);
  // Otherwise, a repair that is interrupted would be completed without these ranges.
  while (!s.bad.empty())
    actions_.push_back(
        {.what = action::kind::mark_changed, .ranges = s.bad.take_first(UINT32_MAX)});
  p.retry_ms = now_ms;
  actions_.push_back({.what = action::kind::hang_up, .replica = p.node});
  lose(slot_of(p), "it differs from the local disk, and is being repaired", now_ms);
}

/// Called when a replica disconnects. Resynchronisation may change it, so partial results are
/// discarded.
void relay::drop_verify_reads(peer& p) {
  std::erase_if(verify_reads_, [&](const verify_read& one) { return one.replica == p.node; });
  if (p.verified && !p.verified->done) p.verified.reset();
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
  }
  if (all == 0) return {};
  if (next_to_verify() == nullptr) return w.found.empty() ? std::nullopt : std::optional{w};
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
