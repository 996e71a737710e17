// Computes the relay's next proposal, and writes the stamps that must precede it. The proposal is
// derived from the current state each time, so an obsolete one disappears without being cancelled.
#include <algorithm>
#include <bit>
#include <tuple>
#include <utility>

#include "runtime/base/faults/injected_replication_bugs.hpp"
#include "runtime/disks/replication/peer.hpp"
#include "runtime/disks/replication/relay.hpp"

namespace blixard::replication {

void relay::settle(clock_ms now_ms) {
  settled_ms_ = now_ms;
  if (!has_decision_) return;
  if (pending_decision_ && drive_ != drive::works) return stamp_pending_decision(now_ms);
  handle_failed_drive(now_ms);
  for (const auto& p : peers_)
    if (p && drive_ == drive::works) follow_address(*p, now_ms);
  dial(now_ms);
  pause_to_quiesce(now_ms);
  resync(now_ms);
  if (pending_decision_) stamp_pending_decision(now_ms);
  auto next = pending_decision_ ? std::nullopt : next_proposal(now_ms);
  if (next && !stamp_for(*next, now_ms)) next.reset();
  if (next) next->disks = settings_.disks;
  if (next && next->what == change::in_sync) {
    auto& p = *find(next->replica);
    p.in_sync_proposed_at = decision_.generation;
    next->differed = p.differs;
    p.flaws.report(settings_.self, p.node, *next);
    next->discarded_map = p.discarded_map;
  }
  if (next && next->what == change::out && injected(replication_bug::proposed_is_decided) &&
      is_writer_) {
    find(next->replica)->status = replica_status::mode::out_of_date;
    release(slot_of(*find(next->replica)));
  }
  proposal_ = std::move(next);
}

std::optional<proposal> relay::next_proposal(clock_ms now_ms) {
  if (drive_ != drive::works) return proposal_without_drive(now_ms);
  const auto* const own = recorded_replica(settings_.self);
  if (own == nullptr || own->state != replica_state::in_sync) return {};
  // Another relay may have opened the closed disks, and a stamp from this one would conflict with
  // its stamps.
  if (quiescing_ && is_finished()) return {};
  if (!is_writer_) return proposal_before_start(*own, now_ms);
  proposal w{.generation = decision_.generation};
  const auto about = [&](const peer& p, change what) {
    w.what = what;
    w.replica = p.node;
    return w;
  };
  for (const auto& p : peers_)
    if (p && p->status == replica_status::mode::held) return about(*p, change::out);
  for (const auto& p : peers_) {
    if (p && std::ranges::count(own->sources, p->node) != 0) p->is_unreported_source = false;
    if (!p || !p->is_unreported_source) continue;
    w.rewritten = 1;
    return about(*p, change::progress);
  }
  for (const auto& p : peers_)
    if (p && p->status == replica_status::mode::mirroring &&
        recorded_replica(p->node)->state != replica_state::in_sync)
      return about(*p, change::in_sync);
  if (guest_ == guest::gone) {
    w.what = change::close;
    return !clean_end_ || is_finished() || !has_drained(now_ms) ? std::nullopt : std::optional{w};
  }
  auto* const p = find(resyncing_);
  // A failure is reported while the replica waits for its next attempt. Verification goes first,
  // because its result is not repeated.
  if (p == nullptr) {
    if (auto verified = verify_proposal(now_ms)) return verified;
    const auto failing = std::ranges::find_if(peers_, [this](const auto& one) {
      return one && !one->failure.empty() && !recorded_replica(one->node)->is_failing;
    });
    if (failing == peers_.end()) return {};
    w.failure = (*failing)->failure;
    return about(**failing, change::progress);
  }
  const bool compared =
      p->connected && !p->ranges.needs_comparison() && jobs_of(p->node) == 0 && !has_due_repair();
  if (compared && must_ask_for_turn(*p)) {
    p->failure.clear();
    // Rounded, so that the proposal does not change with every write.
    w.turn = {std::bit_ceil(p->ranges.missed.count()) * range_bytes,
              p->has_old_writes || p->known_stamp->status == stamp::condition::complete};
    return about(*p, change::progress);
  }
  if (compared && !p->ranges.missed.empty() && !is_marked_inconsistent(*p))
    return about(*p, change::rewrite);
  return progress_of(*p, now_ms);
}

/// Returns whether any in-sync replica has a newer stamp than the local one, or nothing until all
/// of them have connected.
std::optional<bool> relay::has_newer_peer() const {
  // Between equal stamps, prefer the file that was not restored from a backup. A shortened file
  // is better only than one that is lost or inconsistent.
  const auto age = [](const stamp& s) {
    const bool is_complete = s.status == stamp::condition::complete;
    return is_complete || s.status == stamp::condition::restored
               ? std::tuple{s.basis, s.generation + 1, is_complete}
               : std::tuple{0UL, 0UL, s.status == stamp::condition::shortened};
  };
  bool is_newer = false;
  for (const auto& p : peers_) {
    if (!p || recorded_replica(p->node)->state != replica_state::in_sync) continue;
    if (!p->connected) return std::nullopt;
    is_newer = is_newer || age(*p->known_stamp) > age(local_stamp_);
  }
  return is_newer;
}

/// The guest stays paused until the cluster has recorded that it is about to write.
std::optional<proposal> relay::proposal_before_start(const replica& own, clock_ms now_ms) {
  if (guest_ == guest::gone) return {};
  const proposal marks_self_out{
      .what = change::out, .generation = decision_.generation, .replica = settings_.self};
  const bool unsure = decision_.open && decision_.opener == any_may_be_newest;
  if (unsure && !injected(replication_bug::first_is_newest)) {
    const auto is_newer = has_newer_peer();
    local_stamp_error_ =
        !is_newer ? "the other replicas may be newer and must be checked first" : "";
    if (!is_newer) return {};
    if (*is_newer) return marks_self_out;
  }
  const bool is_shortened = local_stamp_.status == stamp::condition::shortened &&
                            !injected(replication_bug::shortened_starts);
  if (local_stamp_.status == stamp::condition::inconsistent || is_shortened) {
    const bool is_alone = std::ranges::none_of(decision_.replicas, [&](const replica& c) {
      return c.node != settings_.self && c.state == replica_state::in_sync;
    });
    if (!is_alone && !(unsure && is_shortened)) return marks_self_out;
    local_stamp_error_ =
        is_shortened ? "its file has lost its end, and no other replica is intact. `vm start NAME "
                       "--accept-loss` starts with zeroes in its place"
                     : "its disk was only partly resynchronised and is inconsistent, so the VM "
                       "cannot start from it";
    if (!is_shortened || own.stamp != 0) return {};
  }
  // The only replica is used even if its stamp is too old, because there is no better one.
  if (!proves(local_stamp_, own) && decision_.replicas.size() > 1 &&
      local_stamp_.status != stamp::condition::shortened &&
      !injected(replication_bug::old_file_starts)) {
    local_stamp_error_ = "its disk is older than expected: was it restored from a backup?";
    if (!unsure) return marks_self_out;
    // No replica is newer. If this one has no stamp at all, the user must confirm that it may be
    // used.
    local_stamp_error_ += " `vm start NAME --accept-loss` starts from it";
    if (local_stamp_.status != stamp::condition::restored) return {};
    local_stamp_error_.clear();
  }
  const proposal open{
      .what = change::open, .generation = decision_.generation, .opener = settings_.opener};
  if (decision_.open) return open;  // this marks the other replicas out of date
  bool all_ready = true;
  for (const auto& p : peers_) {
    if (!p || p->status != replica_status::mode::held) continue;
    if (p->out_ms <= now_ms)
      return proposal{.what = change::out, .generation = decision_.generation, .replica = p->node};
    all_ready = false;
  }
  return all_ready ? std::optional{open} : std::nullopt;
}

std::optional<proposal> relay::progress_of(peer& p, clock_ms now_ms) const {
  // Between the phases, the ranges that are left belong to the next one.
  if (!p.ranges.unknown.empty() || round_.size != 0) p.progress.update(p.ranges.left(), now_ms);
  if (p.progress.seconds_left() == 0 && p.discarded_map.empty()) return {};
  if (p.progress.seconds_left() != 0) p.failure.clear();
  return proposal{.what = change::progress,
                  .generation = decision_.generation,
                  .replica = p.node,
                  .percent = p.progress.percent(),
                  .seconds_left = p.progress.seconds_left(),
                  .discarded_map = p.discarded_map};
}

/// Returns true if both the replica's stamp and the cluster mark it as inconsistent. Only then may
/// resynchronisation overwrite its ranges.
bool relay::is_marked_inconsistent(const peer& p) const noexcept {
  if (injected(replication_bug::rewrite_undecided)) return true;
  return recorded_replica(p.node)->state == replica_state::rewritten &&
         p.known_stamp->status == stamp::condition::inconsistent;
}

// --- stamps

/// Returns true if the stamps that must precede `w` are written: on every replica that is in sync
/// after the change, and on the one that becomes inconsistent. Otherwise starts the missing writes.
bool relay::stamp_for(proposal& w, clock_ms now_ms) {
  const bool marks_self_out = w.what == change::out && w.replica == settings_.self;
  const bool is_update = w.what == change::progress || w.what == change::verify;
  if (is_update || marks_self_out || injected(replication_bug::not_stamped)) return true;
  stamp complete{.generation = w.generation + 1,
                 .status = stamp::condition::complete,
                 .basis = local_stamp_.basis};
  bool all = drive_ != drive::works || is_stamped(settings_.self, local_stamp_, complete, now_ms);
  complete.basis = basis_of(w.generation);
  if (drive_ == drive::works) w.stamped.push_back(settings_.self);
  for (const auto& p : peers_) {
    if (!p) continue;
    if (w.what == change::rewrite && w.replica == p->node) {
      const stamp inconsistent{.generation = w.generation + 1,
                               .status = stamp::condition::inconsistent};
      // Last, because the local stamp shows that the source's drive still works.
      all = (all || injected(replication_bug::spoils_before_reading)) &&
            is_stamped(p->node, *p->known_stamp, inconsistent, now_ms) && all;
    } else if (p->status == replica_status::mode::mirroring &&
               (may_be_in_sync(*p) || w.replica == p->node)) {
      all = is_stamped(p->node, *p->known_stamp, complete, now_ms) && all;
      w.stamped.push_back(p->node);
    }
  }
  return all;
}

bool relay::is_stamped(node_id replica, const stamp& current, const stamp& mark, clock_ms now_ms) {
  if (current.status == mark.status && current.generation >= mark.generation) return true;
  const bool is_asked = std::ranges::any_of(jobs_, [&](const job& j) {
    return j.replica == replica && j.what == action::kind::write_stamp;
  });
  if (is_asked || (replica == settings_.self && now_ms < local_stamp_retry_ms_)) return false;
  if (auto* const p = find(replica)) p->requested_stamp = mark;
  start({.what = action::kind::write_stamp, .replica = replica, .mark = mark}, now_ms);
  return false;
}

}  // namespace blixard::replication
