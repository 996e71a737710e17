// Rewrites a damaged or unreadable range from another replica. The guest is paused meanwhile, so no
// write can race with the repair, and both replicas stay in sync.
#include <algorithm>
#include <utility>

#include "runtime/base/faults/injected_replication_bugs.hpp"
#include "runtime/disks/replication/peer.hpp"
#include "runtime/disks/replication/relay.hpp"

namespace blixard::replication {
namespace {

/// The guest runs between two repairs for at least this long, and for longer than the last took.
constexpr std::uint64_t repair_gap_ms = 50;

bool lists(const std::vector<std::uint64_t>& ranges, std::uint64_t range) noexcept {
  return std::ranges::find(ranges, range) != ranges.end();
}

}  // namespace

// --- reported differences

/// Returns a range beyond the end if the disk is unknown.
std::uint64_t relay::range_of(const difference& d) const noexcept {
  const auto& starts = settings_.disk_starts;
  return d.disk < starts.size() ? starts[d.disk] + d.block : settings_.ranges;
}

difference relay::difference_at(std::uint64_t range) const noexcept {
  const auto& starts = settings_.disk_starts;
  const auto start = std::ranges::upper_bound(starts, range) - 1;
  return {.disk = static_cast<std::uint32_t>(start - starts.begin()), .block = range - *start};
}

bool relay::is_reported(std::uint64_t range, block_sum local, block_sum remote) const noexcept {
  return !injected(replication_bug::differences_forgotten) &&
         std::ranges::any_of(decision_.differences, [&](const difference& d) {
           return range_of(d) == range && d.is_between(local, remote);
         });
}

/// Returns true if the replica's version of the range may be the only good one. With its repair,
/// the user has accepted the loss of the differences that are too many to list.
bool relay::must_save(const peer& p, std::uint64_t range) const noexcept {
  if (injected(replication_bug::differences_forgotten)) return false;
  return (decision_.has_more_differences && p.disputed.empty()) || lists(p.disputed, range) ||
         std::ranges::any_of(decision_.differences,
                             [&](const difference& d) { return range_of(d) == range; });
}

// --- repairs

bool relay::can_read_from(node_id replica, range_run ranges) const noexcept {
  const auto* const p = find(replica);
  if (p == nullptr || !p->connected) return false;
  if (p->status == replica_status::mode::mirroring || injected(replication_bug::repairs_from_stale))
    return true;
  // After a crash, it may differ from the replicas that are in sync in unacknowledged writes.
  if (std::ranges::any_of(peers_,
                          [this](const auto& one) { return one && gets_all_writes(one->node); }))
    return false;
  const auto is_copied = [&](const job& j) {
    return j.replica == replica && j.what == action::kind::copy_ranges &&
           j.ranges.first < ranges.end() && ranges.first < j.ranges.end();
  };
  return p->has_old_writes && p->ranges.missed.lacks(ranges) == ranges.count &&
         p->ranges.todo.lacks(ranges) == ranges.count && std::ranges::none_of(jobs_, is_copied);
}

void relay::add_repair(const pending_repair& r) {
  if (repairs_.size() < repairs_max || r.verified) repairs_.push_back(r);
}

void relay::unreadable(range_run ranges, std::uint64_t now_ms) {
  for (auto range = ranges.first; range < ranges.end(); ++range)
    if (rewritten_.size() < rewritten_max && !lists(rewritten_, range) &&
        std::ranges::count(repairs_, range, &pending_repair::range) == 0)
      add_repair({.range = range});
  settle(now_ms);
}

/// Keeps a resynchronisation from copying ranges that are known to be damaged here.
void relay::repair_known_damage() {
  for (const auto& d : decision_.differences)
    if (const auto range = range_of(d);
        d.damaged == settings_.self && range < settings_.ranges && !lists(rewritten_, range) &&
        std::ranges::count(repairs_, range, &pending_repair::range) == 0)
      add_repair({.range = range, .fix = {d.first, d.second}});
}

/// Returns the other replica of a repair, or null if none is available now.
peer* relay::partner_for(const pending_repair& r) const noexcept {
  if (const auto named = r.target ? r.target : r.verified)
    return gets_all_writes(named) ? find(named) : nullptr;
  const auto found = std::ranges::find_if(peers_, [&](const auto& p) {
    return p && can_read_from(p->node, {r.range, 1});
  });
  return found == peers_.end() ? nullptr : found->get();
}

bool relay::is_repairing() const noexcept { return !repairs_.empty() && repairs_.front().job != 0; }

/// Returns true while resynchronisation and verification have to wait.
bool relay::run_repairs(clock_ms now_ms) {
  if (is_repairing()) return true;
  std::erase_if(repairs_, [this](const auto& r) { return r.target && !partner_for(r); });
  const auto next =
      std::ranges::find_if(repairs_, [this](const auto& r) { return partner_for(r); });
  if (next == repairs_.end()) {
    if (is_paused_for_repair_) end_pause();
    return false;
  }
  if (guest_ == guest::waits || guest_ == guest::gone || round_.last ||
      verifying_.pause_until_ms != 0)
    return false;
  if (guest_ != guest::paused && !injected(replication_bug::repairs_while_it_runs)) {
    if (guest_ == guest::runs && now_ms >= next_repair_ms_ && !pauses_suppressed_ &&
        !is_any_held()) {
      guest_ = guest::pausing;
      is_paused_for_repair_ = true;
      release_throttled(true);
      actions_.push_back({.what = action::kind::pause_guest});
    }
    return true;
  }
  auto& p = *partner_for(*next);
  std::iter_swap(repairs_.begin(), next);
  auto& r = repairs_.front();
  r.job = ++last_job_;
  r.with = p.node;
  r.since_ms = now_ms;
  if (p.outstanding++ == 0) p.last_activity_ms = now_ms;
  p.awaits_repair = true;
  actions_.push_back({.what = r.target ? action::kind::repair_remote : action::kind::repair_local,
                      .job = r.job,
                      .replica = p.node,
                      .ranges = {r.range, 1},
                      .fix = r.fix});
  return true;
}

void relay::repaired(std::uint32_t number, bool is_done, std::uint64_t now_ms) {
  if (!is_repairing() || repairs_.front().job != number) return;
  const auto r = repairs_.front();
  repairs_.erase(repairs_.begin());
  auto* const p = find(r.with);
  const bool is_connected = p != nullptr && std::exchange(p->awaits_repair, false);
  if (is_connected) --p->outstanding;
  if (is_connected && is_done) p->failures = 0;
  if (!r.target && !r.verified && is_connected) rewritten_.push_back(r.range);
  for (const auto& other : peers_)  // it may have been compared with the old content
    if (other && other.get() != p && !r.target && is_done && !gets_all_writes(other->node))
      other->ranges.missed.insert(r.range);
  if (r.verified && is_done && p != nullptr && p->verified) {
    auto& s = *p->verified;
    s.bad.erase(r.range, r.range + 1);
    std::erase_if(s.left, [&](const difference& d) { return range_of(d) == r.range; });
    if (!r.target && r.fix.damaged == only_unreadable) {
      --s.unreadable_locally;
      ++s.rewritten_locally;
    }
  }
  next_repair_ms_ = now_ms + std::max(repair_gap_ms, now_ms - r.since_ms);
  end_pause();
  settle(now_ms);
}

}  // namespace blixard::replication
