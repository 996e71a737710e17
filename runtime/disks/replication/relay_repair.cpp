// Rewrites a damaged or unreadable range from another replica. The guest is paused meanwhile, so no
// write can race with the repair, and both replicas stay in sync.
#include <algorithm>
#include <utility>

#include "runtime/base/faults/injected_replication_bugs.hpp"
#include "runtime/disks/replication/peer.hpp"
#include "runtime/disks/replication/relay.hpp"
#include "runtime/disks/replication/scan.hpp"

namespace blixard::replication {
namespace {

/// The guest runs between two repairs for at least this long, and for longer than the last took.
constexpr std::uint64_t repair_gap_ms = 50;

}  // namespace

// --- what a resynchronisation finds

/// Returns a range beyond the end if the disk is unknown.
std::uint64_t relay::range_of(block_id block) const noexcept {
  const auto& starts = settings_.disk_starts;
  return block.disk < starts.size() ? starts[block.disk] + block.index : settings_.ranges;
}

block_id relay::block_at(std::uint64_t range) const noexcept {
  const auto& starts = settings_.disk_starts;
  const auto start = std::ranges::upper_bound(starts, range) - 1;
  return {static_cast<std::uint32_t>(start - starts.begin()), range - *start};
}

void relay::note_flaw(peer& p, const anomaly& found) {
  const auto fix = p.flaws.add(found, block_at(found.range));
  if (!fix) return;
  p.flaws.postponed.push_back(found.range);
  add_repair({.range = found.range, .fix = *fix});
  if (std::exchange(round_.last, false)) end_pause();
}

bool relay::found_difference(std::uint32_t number, std::uint64_t range, block_sum local,
                             block_sum remote, expectation stored) {
  const auto j = std::ranges::find(jobs_, number, &job::number);
  if (j == jobs_.end()) return false;
  auto& p = *find(j->replica);
  if (std::ranges::contains(p.flaws.postponed, range)) return false;
  const auto [disk, index] = block_at(range);
  const auto how = treatment_of(decision_, {disk, index, local, remote, {}}, stored,
                                p.has_old_writes && !p.ranges.missed.contains(range));
  if (how == treatment::save) p.ranges.disputed.insert(range);
  return how != treatment::leave;
}

bool relay::must_save(const peer& p, std::uint64_t range) const noexcept {
  const bool is_new = recorded_replica(p.node)->stamp == 0;
  return p.ranges.disputed.contains(range) ||
         (!is_new && may_be_only_good_version(decision_, block_at(range),
                                              p.flaws.damage.contains(range), p.is_overruled));
}

/// Call this when no repair can run, so that what is left has no good version.
bool relay::may_copy_despite_flaws(peer& p, clock_ms now_ms) {
  const bool is_complete = p.known_stamp->status == stamp::condition::complete;
  for (const auto range : std::exchange(p.flaws.postponed, {})) p.ranges.missed.insert(range);
  if (p.flaws.allows_copy(is_complete)) return true;
  for (const auto& [range, unused] : p.flaws.damage) p.ranges.missed.insert(range);
  p.flaws = {};
  p.ranges.may_differ_anywhere = true;
  postpone(p, source_is_damaged, now_ms);
  return false;
}

// --- repairs

bool relay::has_known_damage(const peer& p, range_run ranges) const noexcept {
  for (auto range = ranges.first; range < ranges.end(); ++range)
    if (is_recorded_as_damaged(decision_, block_at(range), p.node) ||
        (p.flaws.damage.contains(range) && !std::ranges::contains(p.flaws.postponed, range)))
      return true;
  return false;
}

bool relay::has_all_writes(const peer& p, range_run ranges) const noexcept {
  if (p.status == replica_status::mode::mirroring) return true;
  // After a crash, it may differ from the replicas that are in sync in unacknowledged writes.
  if (std::ranges::any_of(peers_, [&](const auto& one) {
        return one && gets_all_writes(one->node) &&
               (drive_ != drive::works || !has_known_damage(*one, ranges));
      }))
    return false;
  const auto is_outside = [ranges](const range_set& set) {
    return set.lacks(ranges) == ranges.count;
  };
  return p.has_old_writes && is_outside(p.ranges.missed) && is_outside(p.ranges.todo) &&
         is_outside(p.ranges.read_by_guest) && !is_copying(p.node, ranges);
}

/// An error is better than data that is known to be wrong, unless the local drive has failed.
bool relay::can_read_from(node_id replica, range_run ranges, repair fix) const noexcept {
  const auto* const p = find(replica);
  if (p == nullptr || !p->connected) return false;
  const bool is_damaged = drive_ == drive::works && has_known_damage(*p, ranges);
  return may_supply(fix, {has_all_writes(*p, ranges), is_damaged});
}

void relay::was_read(range_run ranges) noexcept {
  for (const auto& p : peers_)
    if (p && p->may_lack_last_writes) p->ranges.read_by_guest.insert(ranges);
}

/// Adds a repair of the local replica from any other. It replaces one that has failed, or that
/// knows less.
void relay::add_repair(const pending_repair& r) {
  const auto same = std::ranges::find_if(
      repairs_, [&r](const pending_repair& one) { return one.range == r.range && !one.verified; });
  if (same == repairs_.end() && repairs_.size() < repairs_max)
    repairs_.push_back(r);
  else if (same != repairs_.end() && same->job == 0 && (same->tried != 0 || r.fix.intact != 0))
    *same = r;
}

void relay::unreadable(range_run ranges, std::uint64_t now_ms) {
  for (auto range = ranges.first; range < ranges.end(); ++range)
    if (rewritten_.size() < rewritten_max && !std::ranges::contains(rewritten_, range) &&
        std::ranges::none_of(repairs_, [range](const pending_repair& r) {
          return r.range == range && r.fix.intact == 0;
        }))
      add_repair({.range = range});
  settle(now_ms);
}

/// Keeps a resynchronisation from copying ranges that a checksum has shown to be damaged here.
void relay::repair_known_damage() {
  for (const auto& d : decision_.differences) {
    const auto range = range_of(d.id());
    if (const auto fix = repair_for(d);
        fix && d.damaged == settings_.self && range < settings_.ranges &&
        !std::ranges::contains(rewritten_, range) &&
        std::ranges::count(repairs_, range, &pending_repair::range) == 0)
      add_repair({.range = range, .fix = *fix});
  }
}

/// Returns the other replica of a repair, or null if none is available now.
peer* relay::partner_for(const pending_repair& r) const noexcept {
  if (r.verified) return gets_all_writes(r.verified) ? find(r.verified) : nullptr;
  for (std::size_t slot = 0; slot < peers_max; ++slot)
    if (auto* const p = peers_[slot].get();
        p != nullptr && (r.tried & bit(slot)) == 0 && can_read_from(p->node, {r.range, 1}, r.fix))
      return p;
  return nullptr;
}

bool relay::has_due_repair() const noexcept {
  return std::ranges::any_of(repairs_, [this](const auto& r) { return partner_for(r); });
}

bool relay::is_repairing() const noexcept { return !repairs_.empty() && repairs_.front().job != 0; }

/// Returns true while resynchronisation and verification have to wait.
bool relay::run_repairs(clock_ms now_ms) {
  if (is_repairing()) return true;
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
      release_throttled(now_ms);
      actions_.push_back({.what = action::kind::pause_guest});
    }
    return true;
  }
  auto& p = *partner_for(*next);
  std::rotate(repairs_.begin(), next, next + 1);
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

/// The other replicas may have been compared with the old content, or have got it. They save
/// their own version, because the source may have been wrong.
void relay::on_local_repair(std::uint64_t range, const peer* source) {
  if (rewritten_.size() < rewritten_max) rewritten_.push_back(range);
  for (const auto& p : peers_) {
    if (!p || gets_all_writes(p->node)) continue;
    p->flaws.repaired += p->flaws.damage.erase(range);
    const bool was_postponed = std::erase(p->flaws.postponed, range) != 0;
    if (p.get() != source || was_postponed) p->ranges.missed.insert(range);
    if (p->has_old_writes) p->ranges.disputed.insert(range);
  }
}

/// Repairs the replicas that were sent the damage while no good version was within reach. The range
/// is dirty until then, so that a replica that is lost meanwhile gets it when it returns.
void relay::pass_repair_on(std::uint64_t range) {
  for (const auto& p : peers_) {
    if (!p || !gets_all_writes(p->node) || !has_known_damage(*p, {range, 1})) continue;
    p->ranges.missed.insert(range);
    if (repairs_.size() < repairs_max)
      repairs_.push_back({.range = range,
                          .fix = {any_content},
                          .target = p->node,
                          .verified = p->node,
                          .counts = false});
  }
}

void relay::repaired(std::uint32_t number, bool is_done, std::uint64_t now_ms) {
  if (!is_repairing() || repairs_.front().job != number) return;
  auto r = repairs_.front();
  repairs_.erase(repairs_.begin());
  auto* const p = find(r.with);
  const bool is_connected = p != nullptr && std::exchange(p->awaits_repair, false);
  if (is_connected) --p->outstanding;
  if (is_connected && is_done) p->failures = 0;
  if (is_done && !r.target) on_local_repair(r.range, p);
  if (is_done && !r.verified && p != nullptr && !gets_all_writes(p->node)) pass_repair_on(r.range);
  if (is_done && p != nullptr && !r.verified && r.fix.intact == 0 && decision_.replicas.size() > 2)
    p->is_unreported_source = true;
  if (is_connected && r.target && gets_all_writes(p->node) && p->ranges.missed.contains(r.range)) {
    if (is_done)
      p->ranges.missed.erase(r.range, r.range + 1);
    else
      postpone(*p, "a damaged block of it could not be repaired", now_ms);
  }
  if (is_done && r.verified && r.counts) {
    scan_->found.repaired({block_at(r.range), r.with, r.target ? r.target : settings_.self, r.fix});
  } else if (!is_done && !r.verified) {  // it waits for another one
    if (is_connected) r.tried |= bit(slot_of(*p));
    r.job = 0;
    repairs_.push_back(r);
  }
  next_repair_ms_ = now_ms + std::max(repair_gap_ms, now_ms - r.since_ms);
  end_pause();
  settle(now_ms);
}

}  // namespace blixard::replication
