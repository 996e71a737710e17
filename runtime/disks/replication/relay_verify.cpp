// Copies that are in step are compared with the local file, one after the other, beside the guest.
//
// A write reaches the local file and the relay at different moments, so a range that differs while
// the guest runs is only a suspect. Two passes leave few of them. These are compared while the
// guest stands still and the copy has everything: only what differs then is a difference.
//
// A comparison only reads. The copy stays in step, however slow the reading is and whatever cannot
// be read: for that its looks are no jobs, and nobody owes an answer to them. Nothing says which of
// two files is right, so a difference is overwritten only where somebody has asked for it.
#include <algorithm>
#include <bit>
#include <memory>
#include <utility>

#include "runtime/base/faults/injected_replication_bugs.hpp"
#include "runtime/disks/replication/peer.hpp"
#include "runtime/disks/replication/relay.hpp"

namespace blixard::replication {
namespace {

constexpr std::uint32_t passes_beside_guest = 2;
/// Between two standstills, or ten times as long as the last one took.
constexpr std::uint64_t still_pause_ms = 200;
/// A standstill ends after this, done or not. Then the next one may take twice as long.
constexpr std::uint64_t still_first_ms = 250;
constexpr std::uint32_t still_doublings_max = 3;
/// Progress is an entry in the log: not for less.
constexpr std::uint32_t told_every_percent = 5;
constexpr std::uint64_t told_every_ms = 1'000;

/// A copy that may lag is never close behind a busy guest: the more passes, the longer a
/// standstill.
std::uint32_t doublings_for(const scan& s) noexcept {
  constexpr std::uint32_t passes_for_one = 8;
  return std::min(s.passes / passes_for_one, still_doublings_max);
}

/// A standstill would not end before the copy has what it gets late.
bool is_close_behind(const peer& p, clock_ms now_ms) noexcept {
  return p.late.empty() ||
         now_ms < p.late.front().told_ms + (still_first_ms << doublings_for(*p.verified));
}

bool is_unverified(const peer& p) noexcept {
  return p.is == standing::mode::in_step && !(p.verified && p.verified->done);
}

}  // namespace

/// What was found for another request says nothing about this one.
void relay::verify_again() {
  for (const auto& p : peers_)
    if (p) p->verified.reset();
  for (auto& one : looks_) one.counts = false;
  verifying_ = {.id = decision_.verify};
}

peer* relay::one_to_verify() const noexcept {
  if (verifying_.id == 0 || guest_ == guest::waits || guest_ == guest::gone) return nullptr;
  const auto it =
      std::ranges::find_if(peers_, [](const auto& p) { return p && is_unverified(*p); });
  return it == peers_.end() ? nullptr : it->get();
}

/// No copy is being brought up to date.
void relay::verify(clock_ms now_ms) {
  auto* const p = one_to_verify();
  if (p == nullptr) return let_go_on();
  if (!p->verified) p->verified = std::make_unique<scan>(p->node, settings_.ranges);
  auto& s = *p->verified;
  if (guest_ == guest::still) return verify_while_still(*p, now_ms);
  if (!looks_.empty() || now_ms < verifying_.next_ms || guest_ != guest::runs) return;
  if (s.passes < passes_beside_guest || !is_close_behind(*p, now_ms))
    return look(*p, s.todo.take_first(compare_ranges_max), now_ms);
  if (spared_ || is_anybody_held()) return;  // a standstill would wait for the cluster
  guest_ = guest::told_to_stop;
  actions_.push_back({.what = action::kind::pause_guest});
}

void relay::verify_while_still(peer& p, clock_ms now_ms) {
  auto& v = verifying_;
  auto& s = *p.verified;
  if (v.still_until_ms == 0) {
    // Somebody else has asked for this one, and needs it no more.
    if (s.passes < passes_beside_guest || !looks_.empty()) return let_go_on();
    v.still_since_ms = now_ms;
    v.still_until_ms = now_ms + (still_first_ms << std::max(v.stills_in_vain, doublings_for(s)));
    v.still_looked = false;
  }
  const bool is_done = v.still_looked && looks_.empty();
  if (is_done || now_ms >= v.still_until_ms) {
    v.stills_in_vain = is_done ? 0 : std::min(v.stills_in_vain + 1, still_doublings_max);
    v.next_ms = now_ms + std::max(still_pause_ms, 10 * (now_ms - v.still_since_ms));
    return let_go_on();
  }
  if (v.still_looked || (p.late_ranges != 0 && !injected(replication_bug::verified_while_late)))
    return;
  v.still_looked = true;
  for (auto left = still_ranges_max; left != 0 && !s.todo.empty();) {
    const auto ranges = s.todo.take_first(left);
    left -= ranges.count;
    look(p, ranges, now_ms);
  }
}

void relay::look(const peer& p, stretch ranges, clock_ms now_ms) {
  looks_.push_back({.number = ++last_job_,
                    .copy = p.node,
                    .ranges = ranges,
                    .since_ms = now_ms,
                    .is_sure = guest_ == guest::still});
  actions_.push_back(
      {.what = action::kind::verify, .job = last_job_, .copy = p.node, .ranges = ranges});
}

void relay::looked(std::uint32_t number, const sight& seen, std::uint64_t now_ms) {
  const auto it = std::ranges::find(looks_, number, &open_look::number);
  if (it == looks_.end()) return;
  const auto one = *it;
  looks_.erase(it);
  if (!one.counts) return settle(now_ms);
  auto& p = *find(one.copy);
  auto& s = *p.verified;
  const bool is_sure =
      (one.is_sure && guest_ == guest::still) || injected(replication_bug::verified_while_it_runs);
  if (seen.unreadable_here) s.unreadable_here += one.ranges.count;
  if (seen.unreadable_there) {
    s.found.unreadable += one.ranges.count;
    s.bad.insert(one.ranges);
  }
  const auto differ = seen.unreadable_here || seen.unreadable_there ? 0 : seen.differ;
  for (auto bits = differ; bits != 0; bits &= bits - 1) {
    const auto range = one.ranges.first + static_cast<unsigned>(std::countr_zero(bits));
    (is_sure ? s.bad : s.suspects).insert(range);
    if (is_sure && (s.found.differing++ == 0 || range < s.found.first)) s.found.first = range;
  }
  // The disks are the guest's for at least half of the time.
  const auto pause_ms = s.passes < passes_beside_guest ? 0 : still_pause_ms;
  verifying_.next_ms =
      std::max(verifying_.next_ms, now_ms + std::max(pause_ms, now_ms - one.since_ms));
  if (looks_.empty()) end_pass(p, now_ms);
  settle(now_ms);
}

/// Where it has ended. No look is under way.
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
  verifying_.next_ms = now_ms + still_pause_ms;
  let_go_on();
  // Of a local file that cannot be read the copy could get nothing, and would stay a mixture.
  const bool repairs = decision_.repair_from == settings_.self && s.unreadable_here == 0;
  if (s.bad.empty() || guest_ == guest::gone ||
      !(repairs || injected(replication_bug::verify_repairs)))
    return;
  s.found.repaired = true;
  p.ranges.missed.insert(s.bad);
  p.retry_ms = now_ms;
  actions_.push_back({.what = action::kind::hang_up, .copy = p.node});
  lose(slot_of(p), "it differs from the local disk, and is being repaired", now_ms);
}

/// Its link is gone. What it gets when it is back may change what was found so far.
void relay::drop_looks(peer& p) {
  std::erase_if(looks_, [&](const open_look& one) { return one.copy == p.node; });
  if (p.verified && !p.verified->done) p.verified.reset();
}

/// How far it is; or, with all copies in step done, what was found.
std::optional<wish> relay::updates_of_verify(clock_ms now_ms) {
  auto& v = verifying_;
  if (v.id == 0) return {};
  wish w{.what = change::verify, .generation = decision_.generation, .verify = v.id};
  std::uint64_t all = 0;
  std::uint64_t left = 0;
  for (const auto& p : peers_) {
    if (!p || (!p->verified && !is_unverified(*p))) continue;
    all += settings_.ranges;
    if (!p->verified) left += settings_.ranges;
    if (p->verified && p->verified->passes == 0) left += p->verified->todo.count();
    if (!p->verified || !p->verified->done) continue;
    w.found.push_back(p->verified->found);
    w.unreadable = std::max(w.unreadable, p->verified->unreadable_here);
  }
  if (all == 0) return {};
  if (one_to_verify() == nullptr) return w.found.empty() ? std::nullopt : std::optional{w};
  const auto percent = static_cast<std::uint32_t>(99 * (all - left) / all);
  if (percent >= v.told_percent + told_every_percent && now_ms >= v.told_ms + told_every_ms) {
    v.told_percent = percent;
    v.told_ms = now_ms;
  }
  return wish{.what = change::verify,
              .generation = w.generation,
              .percent = v.told_percent,
              .verify = v.id};
}

}  // namespace blixard::replication
