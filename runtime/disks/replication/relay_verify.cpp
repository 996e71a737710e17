// Verifies the mirroring replicas and the local file while the guest runs.
//
// A write reaches the local file and the relay at different moments, so a range that differs while
// the guest runs is only a suspect. After two passes few suspects remain. These are compared while
// the guest is paused and the replicas have every write; only a mismatch found then counts as a
// difference.
//
// A replica stays in sync even if reads are slow or fail, because verify reads are not jobs and
// have no timeout. The tally (tally.hpp) decides what is repaired.
#include <algorithm>
#include <bit>
#include <memory>
#include <utility>

#include "runtime/base/faults/injected_replication_bugs.hpp"
#include "runtime/disks/replication/peer.hpp"
#include "runtime/disks/replication/relay.hpp"
#include "runtime/disks/replication/scan.hpp"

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

/// Returns true if the replicas that can read the block have different versions of it.
bool have_differed(const block_versions& seen) {
  const auto highest = std::ranges::max(seen.all, {}, &block_versions::version::sum).sum;
  return std::ranges::any_of(
      seen.all, [highest](const auto& v) { return v.sum != unreadable_sum && v.sum != highest; });
}

}  // namespace

// --- the scan

/// Discards the results of the previous verification request.
void relay::reset_verification() {
  cancel_scan();
  verifying_ = {.id = decision_.verify};
}

void relay::cancel_scan() {
  scan_.reset();
  for (auto& one : verify_reads_) one.counts = false;
  std::erase_if(repairs_,
                [](const pending_repair& r) { return r.verified && r.counts && r.job == 0; });
  for (auto& one : repairs_) one.counts = false;
}

/// Called when a replica disconnects. Resynchronisation may change it, so partial results are
/// discarded.
void relay::drop_verify_reads(peer& p) {
  std::erase_if(verify_reads_, [&](const verify_read& one) { return one.replica == p.node; });
  if (scan_ && !scan_->done && std::ranges::count(scan_->others, p.node) != 0) cancel_scan();
}

/// Returns false if there is nothing to scan. A scan starts over when another replica can vote.
bool relay::prepare_scan() {
  if (verifying_.id == 0 || guest_ == guest::waits || guest_ == guest::gone ||
      (scan_ && scan_->done))
    return false;
  std::vector<node_id> mirroring;
  for (const auto& p : peers_) {
    if (!p || !gets_all_writes(p->node)) continue;
    // Until the cluster has recorded the damage that it was sent, that would count as a good
    // version.
    if (!p->flaws.damage.empty() && recorded_replica(p->node)->state != replica_state::in_sync)
      return false;
    mirroring.push_back(p->node);
  }
  if (scan_ && scan_->others != mirroring) cancel_scan();
  if (!scan_ && (!mirroring.empty() || decision_.may_be_alone))
    scan_ = std::make_unique<scan>(settings_.self, std::move(mirroring), settings_.ranges);
  return scan_ != nullptr;
}

/// Precondition: no replica is being resynchronised.
void relay::verify(clock_ms now_ms) {
  for (const auto& p : peers_)
    if (p && p->checksums_part && gets_all_writes(p->node) && guest_ == guest::runs)
      send_checksums(*p, now_ms);
  if (!prepare_scan()) return end_pause();
  auto& s = *scan_;
  if (guest_ == guest::paused && decision_.uses_checksums && !std::exchange(s.has_mark, true))
    actions_.push_back({.what = action::kind::begin_checksums});
  if (guest_ == guest::paused) verify_while_paused(now_ms);
  if (!verify_reads_.empty() || guest_ != guest::runs) return;
  while (!s.unjudged.empty())
    if (!judge_next()) return;
  if (run_repairs(now_ms)) return;
  if (s.failed.empty() && s.todo.empty()) {
    std::swap(s.todo, s.suspects);
    ++s.passes;
  }
  drop_full_replicas();
  if (s.compared.empty() || (s.failed.empty() && s.todo.empty())) {
    end_scan(now_ms);
    return verify(now_ms);
  }
  if (now_ms < verifying_.next_ms) return;
  if (!s.failed.empty()) return start_reading(s.failed.take_first(1), now_ms);
  const bool needs_mark = decision_.uses_checksums && !s.has_mark;
  if (!needs_mark && (s.passes < passes_while_running || !are_close_behind(now_ms)))
    return start_reading(s.todo.take_first(compare_ranges_max), now_ms);
  if (pauses_suppressed_ || is_any_held()) return;  // see request_pause()
  guest_ = guest::pausing;
  actions_.push_back({.what = action::kind::pause_guest});
}

/// Returns true if the replicas' lag is small enough for them to catch up within one pause.
bool relay::are_close_behind(clock_ms now_ms) const {
  return std::ranges::all_of(peers_, [&](const auto& p) {
    return !p || p->late.empty() ||
           now_ms < p->late.front().acked_ms + (pause_first_ms << doublings_for(*scan_));
  });
}

void relay::verify_while_paused(clock_ms now_ms) {
  auto& v = verifying_;
  auto& s = *scan_;
  // This pause was requested for another purpose, and is not needed any more.
  if (s.passes < passes_while_running || (v.pause_until_ms == 0 && !verify_reads_.empty()))
    return end_pause();
  if (v.pause_until_ms == 0) {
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
  const auto lags = [](const auto& p) { return p && p->late_ranges != 0; };
  if (v.has_read_in_pause ||
      (std::ranges::any_of(peers_, lags) && !injected(replication_bug::verified_while_late)))
    return;
  v.has_read_in_pause = true;
  for (auto left = pause_ranges_max; left != 0 && !s.todo.empty(); --left)
    start_reading(s.todo.take_first(1), now_ms);
  if (verify_reads_.empty()) end_pause();
}

// --- reading

void relay::start_reading(range_run ranges, clock_ms now_ms) {
  auto& s = *scan_;
  auto& reading = s.readings[ranges.first] = {
      .ranges = ranges,
      .first = {block_at(ranges.first), {{settings_.self, any_content}}},
      .awaited = s.compared.size(),
      .since_ms = now_ms,
      .is_conclusive = guest_ == guest::paused};
  for (const auto node : s.compared) {
    if (node != settings_.self) reading.first.all.push_back({node});
    verify_reads_.push_back({++last_job_, node, ranges.first});
    actions_.push_back({.what = action::kind::verify,
                        .job = last_job_,
                        .replica = node,
                        .ranges = ranges,
                        .records = s.has_mark && s.passes == 0 && node == s.compared.front()});
  }
}

/// Returns nothing if the read or its verification was cancelled.
std::optional<relay::verify_read> relay::take_verify_read(std::uint32_t number) {
  const auto it = std::ranges::find(verify_reads_, number, &verify_read::number);
  if (it == verify_reads_.end()) return {};
  const auto one = *it;
  verify_reads_.erase(it);
  return one.counts ? std::optional{one} : std::nullopt;
}

void relay::found_anomalies(std::uint32_t number, std::span<const anomaly> all) {
  if (const auto j = std::ranges::find(jobs_, number, &job::number); j != jobs_.end())
    for (const auto& one : all) note_flaw(*find(j->replica), one);
  const auto read = std::ranges::find(verify_reads_, number, &verify_read::number);
  if (read == verify_reads_.end() || !read->counts || !decision_.uses_checksums) return;
  scan_->found.note_doubts(all);
  auto& reading = scan_->readings.at(read->first);
  for (const auto& one : all) {
    if (one.is_damage()) reading.differ |= std::uint64_t{1} << (one.range - read->first);
    if (one.range == read->first) reading.first.expect(one.stored);
  }
}

void relay::verify_finished(std::uint32_t number, const verify_result& seen, std::uint64_t now_ms) {
  if (const auto one = take_verify_read(number)) {
    auto& reading = scan_->readings.at(one->first);
    for (auto& v : reading.first.all)
      if (v.node == settings_.self)
        v.sum = seen.unreadable_locally || v.sum == unreadable_sum ? unreadable_sum : seen.local;
      else if (v.node == one->replica)
        v.sum = seen.unreadable_remotely ? unreadable_sum : seen.remote;
    reading.differ |= seen.differ;
    reading.holes = std::min(reading.holes, seen.holes);
    reading.has_failed = reading.has_failed || seen.unreadable_locally || seen.unreadable_remotely;
    if (--reading.awaited == 0) end_reading(one->first, now_ms);
  }
  settle(now_ms);
}

/// A failed read is narrowed down to single ranges. A bad sector may take longer than any pause, so
/// such a range is judged without one, unless the readable versions differ.
void relay::end_reading(std::uint64_t first, clock_ms now_ms) {
  auto& s = *scan_;
  auto r = std::move(s.readings.extract(first).mapped());
  // Leave the disks to the guest for at least half of the time.
  const auto pause_ms = s.passes < passes_while_running ? 0 : pause_gap_ms;
  verifying_.next_ms =
      std::max(verifying_.next_ms, now_ms + std::max(pause_ms, now_ms - r.since_ms));
  if (r.has_failed && r.ranges.count > 1) return s.failed.insert(r.ranges);
  if (r.has_failed) r.differ = 1;
  if (!r.has_failed) s.todo.erase(r.ranges.end(), r.ranges.end() + r.holes);
  const bool is_conclusive =
      r.is_conclusive || injected(replication_bug::verified_while_it_runs) ||
      (r.has_failed && (!have_differed(r.first) || doublings_for(s) == pause_doublings_max));
  for (auto bits = r.differ; bits != 0; bits &= bits - 1) {
    const auto range = first + static_cast<unsigned>(std::countr_zero(bits));
    if (is_conclusive && range == first)
      s.unjudged.push_back(r.first);
    else
      s.suspects.insert(range);
  }
}

// --- judging

/// Returns false if another replica's change map has to be asked first.
bool relay::judge_next() {
  auto& s = *scan_;
  const auto& seen = s.unjudged.back();
  const auto range = range_of(seen.block);
  if (decision_.uses_checksums && s.looked_up + 1 < seen.all.size()) {
    const auto node = seen.all[s.looked_up + 1].node;
    verify_reads_.push_back({++last_job_, node, range});
    actions_.push_back(
        {.what = action::kind::look_up, .job = last_job_, .replica = node, .ranges = {range, 1}});
    return false;
  }
  for (const auto& step : s.found.add(seen, range, decision_)) {
    const bool is_local = step.target == settings_.self;
    repairs_.push_back({.range = range,
                        .fix = step.fix,
                        .target = is_local ? node_id{} : step.target,
                        .verified = is_local ? step.source : step.target});
  }
  s.unjudged.pop_back();
  s.looked_up = 0;
  return true;
}

void relay::looked_up(std::uint32_t number, block_sum agreed, std::uint64_t now_ms) {
  if (take_verify_read(number)) scan_->unjudged.back().all[++scan_->looked_up].required = agreed;
  settle(now_ms);
}

void relay::drop_full_replicas() {
  auto& s = *scan_;
  if (s.todo.empty() && s.failed.empty()) return;
  std::erase_if(s.compared, [&s](node_id node) {
    if (!s.found.is_full(node)) return false;
    s.found.cut_short(node);
    for (const auto* left : {&s.todo, &s.suspects, &s.failed}) s.untracked.at(node).insert(*left);
    return true;
  });
}

// --- the result

void relay::end_scan(clock_ms now_ms) {
  auto& s = *scan_;
  s.done = true;
  if (s.found.local_wins(decision_))
    for (const auto node : s.others) overrule(*find(node), now_ms);
  if (!s.has_mark || !s.found.may_keep_checksums(decision_)) return;
  actions_.push_back({.what = action::kind::keep_checksums});
  for (const auto node : s.others) find(node)->checksums_part = 0;
}

/// Has a resynchronisation overwrite what is left, which may be all of the disk.
void relay::overrule(peer& p, clock_ms now_ms) {
  auto& ranges = scan_->untracked.at(p.node);
  for (const auto& step : scan_->found.repairs_by_default(p.node)) {
    ranges.insert(range_of(step.block));
    if (decision_.uses_checksums) p.ranges.disputed.insert(range_of(step.block));
    scan_->found.repaired(step);
  }
  if (ranges.empty()) return;
  scan_->found.overwrote_rest(p.node);
  p.ranges.disputed.insert(ranges);
  p.is_overruled = true;
  p.ranges.missed.insert(ranges);
  // Otherwise, a repair that is interrupted would be completed without these ranges.
  while (!ranges.empty())
    actions_.push_back(
        {.what = action::kind::mark_changed, .ranges = ranges.take_first(UINT32_MAX)});
  p.retry_ms = now_ms;
  hang_up(p, "it differs from the local disk, and is being repaired", now_ms);
  dial(now_ms);
}

/// Returns a progress report, or the result once all replicas have the new checksums.
std::optional<proposal> relay::verify_proposal(clock_ms now_ms) {
  auto& v = verifying_;
  if (!scan_) return {};
  proposal w{.what = change::verify, .generation = decision_.generation, .verify = v.id};
  const auto lacks_checksums = [this](const auto& p) {
    return p && p->checksums_part && gets_all_writes(p->node);
  };
  if (scan_->done && std::ranges::none_of(peers_, lacks_checksums)) {
    scan_->found.write_result(decision_, w);
    return w;
  }
  const auto left = scan_->passes == 0 ? scan_->todo.count() : 0;
  const auto percent =
      static_cast<std::uint32_t>(99 * (settings_.ranges - left) / settings_.ranges);
  if (percent >= v.reported_percent + progress_percent_step &&
      now_ms >= v.reported_ms + progress_interval_ms) {
    v.reported_percent = percent;
    v.reported_ms = now_ms;
  }
  w.percent = v.reported_percent;
  return w;
}

}  // namespace blixard::replication
