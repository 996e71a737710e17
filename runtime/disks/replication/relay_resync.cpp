// A copy that is behind is brought up to date, one at a time: compared where nothing is known of
// it, then copied to in rounds, each of which begins with a standstill of the guest.
//
//   compare ─► (the cluster knows that it is a mixture) ─► standstill ─► copy, sync ─► standstill
//   ...
//                                                              └─► nothing, or little, is left:
//                                                                  copied while it lasts, in step
#include <algorithm>
#include <bit>
#include <string>
#include <utility>

#include "runtime/base/faults/injected_replication_bugs.hpp"
#include "runtime/disks/replication/peer.hpp"
#include "runtime/disks/replication/relay.hpp"

namespace blixard::replication {
namespace {

/// What is copied while the guest stands still: 1 MiB.
constexpr std::uint64_t last_round_ranges = 16;
/// Copied between two syncs, so that none of them takes long: 32 MiB.
constexpr std::uint64_t unsynced_max = 512;

}  // namespace

// --- jobs

std::uint32_t relay::jobs_of(node_id copy) const noexcept {
  return static_cast<std::uint32_t>(std::ranges::count(jobs_, copy, &job::copy));
}

void relay::start(job j, clock_ms now_ms) {
  j.number = ++last_job_;
  j.since_ms = now_ms;
  if (auto* const p = find(j.copy); p != nullptr && p->owes++ == 0) p->heard_ms = now_ms;
  actions_.push_back(
      {.what = j.what, .job = j.number, .copy = j.copy, .ranges = j.ranges, .mark = j.mark});
  jobs_.push_back(j);
}

void relay::finished(std::uint32_t number, std::uint64_t differ, std::uint64_t now_ms) {
  const auto it = std::ranges::find(jobs_, number, &job::number);
  if (it == jobs_.end()) return;
  const auto j = *it;
  jobs_.erase(it);
  if (j.copy == settings_.self) {
    own_ = j.mark;
    own_why_.clear();
    own_retry_ms_ = 0;
    if (!noted_ || is_to_be_noted(*noted_)) return settle(now_ms);
    const auto decided = *std::exchange(noted_, std::nullopt);
    return apply(decided, now_ms);
  }
  auto& p = *find(j.copy);
  --p.owes;
  p.heard_ms = now_ms;
  switch (j.what) {
    case action::kind::compare:
      for (std::uint32_t i = 0; i < j.ranges.count; ++i)
        if ((differ >> i & 1) != 0) p.ranges.missed.insert(j.ranges.first + i);
      // Of a file that is whole: a new one has nothing yet, a mixture is one.
      if (p.word->is == stamp::word::whole)
        p.differs += static_cast<std::uint64_t>(std::popcount(differ));
      if (p.differs != 0)
        p.why = "it differs from the local disk in " + std::to_string(p.differs) +
                " blocks of 64 KiB, which are overwritten with the local data";
      break;
    case action::kind::copy_ranges:
      p.ranges.unsynced.insert(j.ranges);
      round_.copied += j.ranges.count;
      release_slowed(false);
      break;
    case action::kind::sync:
      p.ranges.unsynced.clear();  // nothing was copied meanwhile
      p.is_synced = true;
      break;
    case action::kind::write_stamp:
      p.word = j.mark;
      break;
    case action::kind::verify:
    case action::kind::forward:
    case action::kind::answer:
    case action::kind::dial:
    case action::kind::hang_up:
    case action::kind::pause_guest:
    case action::kind::go_on:
    case action::kind::begin:
      break;
  }
  settle(now_ms);
}

/// What they were about is as it was before them.
void relay::drop_jobs(peer& p) {
  for (const auto& j : jobs_) {
    if (j.copy != p.node) continue;
    if (j.what == action::kind::compare) p.ranges.unknown.insert(j.ranges);
    if (j.what == action::kind::copy_ranges) p.ranges.missed.insert(j.ranges);
  }
  std::erase_if(jobs_, [&](const job& j) { return j.copy == p.node; });
  drop_looks(p);
}

// --- rounds

bool relay::is_anybody_held() const noexcept {
  return std::ranges::any_of(peers_,
                             [](const auto& p) { return p && p->is == standing::mode::held; });
}

peer* relay::one_to_bring_up() noexcept {
  if (guest_ == guest::waits || guest_ == guest::gone) return nullptr;
  const auto is_ready = [](const peer* p) {
    return p != nullptr && p->connected && p->is == standing::mode::behind;
  };
  if (auto* const same = find(brought_up_); is_ready(same)) return same;
  const auto next = std::ranges::find_if(peers_, [&](const auto& p) { return is_ready(p.get()); });
  round_ = {};
  slowed_.clear();
  brought_up_ = next == peers_.end() ? node_id{} : (*next)->node;
  return next == peers_.end() ? nullptr : next->get();
}

void relay::bring_up(clock_ms now_ms) {
  auto* const p = one_to_bring_up();
  if (p == nullptr) return verify(now_ms);
  auto& r = p->ranges;
  if (p->came_late && guest_ != guest::still) return request_pause(*p, now_ms);
  p->came_late = false;
  if (!r.unknown.empty()) return compare(*p, now_ms);
  if (!r.todo.empty() && r.unsynced.count() < unsynced_max) return copy_from_here(*p, now_ms);
  if (jobs_of(p->node) != 0) return;
  if (r.todo.empty() && round_.last) return join(*p, now_ms);
  if (!r.unsynced.empty()) return start({.what = action::kind::sync, .copy = p->node}, now_ms);
  if (guest_ == guest::still) return next_round(*p, now_ms);
  if (!r.missed.empty() && !is_mixture(*p)) return;  // that is wished for
  request_pause(*p, now_ms);
}

void relay::request_pause(peer& p, clock_ms now_ms) {
  // Not while writes wait for the cluster: it would wait for them.
  if (is_anybody_held() && !injected(replication_bug::pause_while_held)) return;
  if (guest_ != guest::runs || spared_) return;
  if (injected(replication_bug::no_pause)) return next_round(p, now_ms);
  guest_ = guest::told_to_stop;
  release_slowed(true);
  actions_.push_back({.what = action::kind::pause_guest});
}

void relay::compare(peer& p, clock_ms now_ms) {
  let_go_on();
  if (!p.is_synced) {
    if (jobs_of(p.node) == 0) start({.what = action::kind::sync, .copy = p.node}, now_ms);
    return;
  }
  while (!p.ranges.unknown.empty() && jobs_of(p.node) < jobs_max)
    start({.what = action::kind::compare,
           .copy = p.node,
           .ranges = p.ranges.unknown.take_first(compare_ranges_max)},
          now_ms);
}

void relay::copy_from_here(peer& p, clock_ms now_ms) {
  while (!p.ranges.todo.empty() && jobs_of(p.node) < jobs_max)
    start({.what = action::kind::copy_ranges,
           .copy = p.node,
           .ranges = p.ranges.todo.take_first(copy_ranges_max)},
          now_ms);
}

/// The guest stands still: everything that was remembered is in the file here.
void relay::next_round(peer& p, clock_ms now_ms) {
  if (p.ranges.missed.empty()) return join(p, now_ms);
  if (!is_mixture(p)) return let_go_on();
  const auto before = round_.size;
  if (injected(replication_bug::remembered_too_late) && before != 0) p.ranges.missed.clear();
  std::swap(p.ranges.todo, p.ranges.missed);
  round_ = {.size = p.ranges.todo.count()};
  // A guest that has much under way when it is stopped leaves as much each time.
  round_.last = round_.size <= last_round_ranges || (before != 0 && round_.size * 4 > before * 3);
  if (!round_.last) let_go_on();
  copy_from_here(p, now_ms);
}

/// It has everything, and gets what comes from now on.
void relay::join(peer& p, clock_ms now_ms) {
  p.is = standing::mode::in_step;
  p.in_step_ms = now_ms;
  p.why.clear();
  brought_up_ = {};
  round_ = {};
  let_go_on();
}

void relay::let_go_on() {
  if (guest_ != guest::still) return;
  guest_ = guest::runs;
  verifying_.still_until_ms = 0;
  for (auto& one : looks_) one.is_sure = false;
  actions_.push_back({.what = action::kind::go_on});
}

}  // namespace blixard::replication
