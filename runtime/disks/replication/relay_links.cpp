// What becomes of the copies on other nodes: as the cluster has decided, as their links come and
// go, as time passes.
#include <algorithm>
#include <limits>

#include "runtime/base/faults/injected_replication_bugs.hpp"
#include "runtime/disks/replication/peer.hpp"
#include "runtime/disks/replication/relay.hpp"

namespace blixard::replication {
namespace {

constexpr std::uint64_t never = std::numeric_limits<std::uint64_t>::max();
/// Between two tries to reach a copy: doubled up to the longer ones.
constexpr std::uint64_t retry_first_ms = 100;
constexpr std::uint64_t retry_lost_max_ms = 5'000;
constexpr std::uint64_t retry_failed_max_ms = 60'000;
/// Who was in step for so long has no failures behind it.
constexpr std::uint64_t forgiven_after_ms = 60'000;

std::uint64_t pause_after(std::uint32_t failures, std::uint64_t max_ms) {
  return std::min(retry_first_ms << std::min(failures, 16U), max_ms);
}

}  // namespace

peer* relay::find(node_id copy) const noexcept {
  for (const auto& p : peers_)
    if (p && p->node == copy) return p.get();
  return nullptr;
}

std::size_t relay::slot_of(const peer& p) const noexcept {
  std::size_t slot = 0;
  while (peers_[slot].get() != &p) ++slot;
  return slot;
}

const copy* relay::decided_of(node_id node) const noexcept {
  const auto it = std::ranges::find(decision_.copies, node, &copy::node);
  return it == decision_.copies.end() ? nullptr : &*it;
}

/// Whether the cluster has it for good, or an entry on its way could make it so.
bool relay::may_count(const peer& p) const noexcept {
  const auto* const known = decided_of(p.node);
  if (known != nullptr && known->state == copy_state::in_sync) return true;
  return p.in_sync_wished == decision_.generation &&
         !injected(replication_bug::in_sync_wish_is_void);
}

// --- decisions

/// Where this guest writes, each decision stands in the own stamp before anything follows from it:
/// so the file of the last one that wrote is known among all (is_outdone()).
bool relay::is_to_be_noted(const decision& d) const noexcept {
  const auto own = std::ranges::find(d.copies, settings_.self, &copy::node);
  return d.open && d.opener == settings_.opener && own != d.copies.end() &&
         own->state == copy_state::in_sync && own_.member_context < basis_of(d.generation) + 1 &&
         !injected(replication_bug::stamps_compete);
}

void relay::decide(const decision& d, std::uint64_t now_ms) {
  if (decided_ && d.generation < (noted_ ? *noted_ : decision_).generation) return;
  noted_.reset();
  if (!is_to_be_noted(d)) return apply(d, now_ms);
  noted_ = d;
  note(now_ms);
}

void relay::note(clock_ms now_ms) {
  const bool is_busy = std::ranges::count(jobs_, settings_.self, &job::copy) != 0;
  if (is_busy || now_ms < own_retry_ms_) return;
  start({.what = action::kind::write_stamp,
         .copy = settings_.self,
         .mark = {own_.generation, stamp::word::whole, basis_of(noted_->generation) + 1}},
        now_ms);
}

void relay::apply(const decision& d, clock_ms now_ms) {
  if (!decided_) reach_until_ms_ = now_ms + silence_ms;
  decided_ = true;
  decision_ = d;
  update_peers();
  if (d.verify != verifying_.id) verify_again();
  const bool ours =
      (d.open && (d.opener == settings_.opener || injected(replication_bug::any_opener))) ||
      injected(replication_bug::begins_undecided);
  const bool begins = ours && !begun_;
  begun_ = begun_ || ours;
  for (std::size_t slot = 0; slot < peers_max; ++slot)
    if (peers_[slot]) judge(slot, now_ms);
  if (begins && guest_ == guest::waits) {
    guest_ = guest::runs;
    actions_.push_back({.what = action::kind::begin});
  }
  settle(now_ms);
}

/// Those that the cluster has given or taken.
void relay::update_peers() {
  for (std::size_t slot = 0; slot < peers_max; ++slot) {
    if (!peers_[slot]) continue;
    const auto* const known = decided_of(peers_[slot]->node);
    if (known != nullptr && known->placed == peers_[slot]->placed) continue;
    drop_jobs(*peers_[slot]);
    release(slot);
    actions_.push_back({.what = action::kind::hang_up, .copy = peers_[slot]->node});
    peers_[slot].reset();
  }
  for (const auto& c : decision_.copies) {
    const auto free = std::ranges::find_if(peers_, [](const auto& p) { return !p; });
    if (c.node == settings_.self || find(c.node) != nullptr || free == peers_.end()) continue;
    *free = std::make_unique<peer>(c, settings_.ranges);
    (*free)->came_late = begun_ && !injected(replication_bug::compared_at_once);
  }
}

/// In which mode a copy is after a decision.
void relay::judge(std::size_t slot, clock_ms now_ms) {
  auto& p = *peers_[slot];
  // Before its start a guest has written nothing. Where another one may have, nobody is in step.
  const bool may_differ = !begun_ && decision_.open;
  if (may_differ) p.ranges.unknown.insert_all();
  if (!may_count(p)) {
    if (p.is == standing::mode::held) {
      p.is = standing::mode::behind;
      release(slot);
    }
    if (p.is == standing::mode::in_step && may_differ) p.is = standing::mode::behind;
    return;
  }
  if (p.is == standing::mode::behind || (p.is == standing::mode::in_step && may_differ)) {
    p.is = standing::mode::held;
    p.out_ms = reach_until_ms_;
  }
  if (begun_) p.out_ms = std::min(p.out_ms, now_ms);
}

// --- links

void relay::dial(clock_ms now_ms) {
  if (is_finished()) return;
  for (const auto& p : peers_) {
    if (!p || p->connected || p->dialling || p->retry_ms > now_ms) continue;
    p->dialling = true;
    actions_.push_back({.what = action::kind::dial, .copy = p->node});
  }
}

void relay::connected(node_id copy, stamp told, std::uint64_t now_ms) {
  auto* const p = find(copy);
  if (p == nullptr || !p->dialling) return;
  p->dialling = false;
  p->connected = true;
  p->owes = 0;
  p->is_synced = injected(replication_bug::compared_in_cache);
  p->differs = 0;
  // Files that prove nothing are all alike.
  const bool proves_something = told.is != stamp::word::none && told.is != stamp::word::returned;
  const bool ours = proves_something && p->word && (told == *p->word || told == p->told);
  if (!ours && !injected(replication_bug::word_believed)) {
    p->ranges.unknown.insert_all();
    // It was in step, maybe, and has another file now.
    const bool was_known = begun_ && p->word && !injected(replication_bug::compared_at_once);
    p->came_late = p->came_late || was_known;
  }
  if (injected(replication_bug::compare_skipped)) p->ranges.unknown.clear();
  p->word = told;
  p->told = told;
  p->most_left = p->ranges.left();
  p->told_percent = 0;
  if (!begun_ && p->is == standing::mode::held) meet(*p, now_ms);
  settle(now_ms);
}

/// A copy that the cluster has for good, before the start.
void relay::meet(peer& p, clock_ms now_ms) {
  if (!proves(*p.word, *decided_of(p.node))) {
    p.why = "its disk is older than expected: was it restored from a backup?";
    p.out_ms = now_ms;
  } else if (decision_.open) {
    return;  // the start takes it out
  } else if (p.word->is != own_.is || p.word->generation != own_.generation ||
             own_.is == stamp::word::returned) {
    p.why = "its copy of the disk conflicts with the local one";
    p.out_ms = now_ms;
  } else {
    p.ranges.is_equal();
    p.is = standing::mode::in_step;
    p.in_step_ms = now_ms;
    p.why.clear();
  }
}

void relay::lost(node_id copy, std::string why, std::uint64_t now_ms) {
  auto* const p = find(copy);
  if (p == nullptr || (!p->connected && !p->dialling)) return;
  p->retry_ms = now_ms + pause_after(p->failures, retry_lost_max_ms);
  lose(slot_of(*p), std::move(why), now_ms);
  settle(now_ms);
}

void relay::failed(node_id copy, std::string why, std::uint64_t now_ms) {
  if (copy == settings_.self) {
    std::erase_if(jobs_, [&](const job& j) { return j.copy == copy; });
    own_why_ = std::move(why);
    own_retry_ms_ = now_ms + retry_first_ms * 5;
    return settle(now_ms);
  }
  auto* const p = find(copy);
  if (p == nullptr || !p->connected) return;
  p->retry_ms = now_ms + pause_after(p->failures + 3, retry_failed_max_ms);
  actions_.push_back({.what = action::kind::hang_up, .copy = copy});
  lose(slot_of(*p), std::move(why), now_ms);
  settle(now_ms);
}

/// The link is gone. Precondition: p.retry_ms was set.
void relay::lose(std::size_t slot, std::string why, clock_ms now_ms) {
  auto& p = *peers_[slot];
  const bool was_long_in_step =
      p.is == standing::mode::in_step && now_ms - p.in_step_ms >= forgiven_after_ms;
  p.failures = was_long_in_step ? 0 : p.failures + 1;
  p.connected = false;
  p.dialling = false;
  p.owes = 0;
  p.flush.reset();
  p.first_late += static_cast<std::uint32_t>(p.late.size());
  p.late.clear();
  p.delayed.clear();
  p.late_ranges = 0;
  p.late_flush.reset();
  p.why = std::move(why);
  drop_jobs(p);
  p.ranges.lost();
  if (p.is == standing::mode::in_step) {
    p.is = standing::mode::held;
    p.out_ms = begun_ ? now_ms : reach_until_ms_;
  }
  if (p.is == standing::mode::held && may_count(p) && !injected(replication_bug::lost_is_out))
    return;
  p.is = standing::mode::behind;
  release(slot);
}

void relay::heard(node_id copy, std::uint64_t now_ms) {
  if (auto* const p = find(copy)) p->heard_ms = now_ms;
}

// --- time

/// From then on a guest that started from it would lack more than it may.
std::uint64_t relay::late_until(const peer& p) const noexcept {
  const bool lacks = !p.late.empty() && p.late.front().told_ms != 0;
  return lacks && !injected(replication_bug::late_without_end)
             ? p.late.front().told_ms + settings_.lag_ms
             : never;
}

/// Empty: it does what it should.
std::string relay::silence_of(const peer& p, clock_ms now_ms) const {
  if (!p.connected || p.owes == 0 || injected(replication_bug::silence_ignored)) return {};
  if (now_ms >= p.heard_ms + silence_ms) return "it does not answer";
  const auto its = bit(slot_of(p));
  const auto is_stuck = [&](clock_ms since) { return now_ms >= since + stuck_ms; };
  if (std::ranges::any_of(jobs_,
                          [&](const job& j) { return j.copy == p.node && is_stuck(j.since_ms); }))
    return "it does not finish copying";
  if (late_until(p) <= now_ms) return "it lags further behind than allowed";
  if (!p.late.empty() && is_stuck(p.late_moved_ms)) return "it does not finish a write";
  if (p.is == standing::mode::in_step && settings_.lag_ms == 0 &&
      std::ranges::any_of(
          ops_, [&](const op_state& o) { return (o.waits & its) != 0 && is_stuck(o.since_ms); }))
    return "it does not finish a write";
  return {};
}

void relay::tick(std::uint64_t now_ms) {
  for (std::size_t slot = 0; slot < peers_max; ++slot) {
    if (!peers_[slot]) continue;
    auto& p = *peers_[slot];
    auto why = silence_of(p, now_ms);
    if (why.empty()) continue;
    p.retry_ms = now_ms + pause_after(p.failures, retry_lost_max_ms);
    actions_.push_back({.what = action::kind::hang_up, .copy = p.node});
    lose(slot, std::move(why), now_ms);
  }
  settle(now_ms);
}

std::uint64_t relay::wake_ms() const noexcept {
  auto wake = never;
  const auto at = [&](clock_ms time) {  // what settle() sees to, whoever calls it
    if (time > settled_ms_) wake = std::min(wake, time);
  };
  at(own_retry_ms_);
  at(verifying_.next_ms);
  at(verifying_.still_until_ms);
  for (const auto& p : peers_) {
    if (!p) continue;
    if (p->connected && p->owes != 0)
      wake = std::min({wake, p->heard_ms + silence_ms, late_until(*p)});
    if (!p->connected && !p->dialling) at(p->retry_ms);
    if (p->is == standing::mode::held) at(p->out_ms);
  }
  return wake;
}

}  // namespace blixard::replication
