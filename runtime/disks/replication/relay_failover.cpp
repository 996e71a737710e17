// What the relay does when the local drive has failed (README.md).
//
//   works ─► holding ─► diskless ─► the VM migrates, or its guest shuts down
//     │         │          │
//     └─────────┴──────────┴─► given_up: kill QEMU, deliver the pending writes, leave the node
#include <algorithm>
#include <utility>

#include "runtime/base/faults/injected_replication_bugs.hpp"
#include "runtime/disks/replication/peer.hpp"
#include "runtime/disks/replication/relay.hpp"

namespace blixard::replication {

bool relay::is_own_in_sync() const noexcept {
  const auto* const own = recorded_replica(settings_.self);
  return own != nullptr && own->state == replica_state::in_sync;
}

/// Returns true if the cluster could start the VM on another node, with all acknowledged writes.
bool relay::can_fail_over() const noexcept {
  const auto& d = pending_decision_ ? *pending_decision_ : decision_;
  if (!is_own_in_sync() || (d.open && d.opener == any_may_be_newest)) return false;
  const bool may_lack_writes = settings_.lag_ms != 0 && d.open;
  return std::ranges::any_of(d.replicas, [&](const replica& c) {
    return c.node != settings_.self && c.state == replica_state::in_sync &&
           (!may_lack_writes || gets_all_writes(c.node));
  });
}

/// Returns true if the VM is still assigned to this node although it cannot start here.
bool relay::must_leave() const noexcept {
  return recorded_replica(settings_.self) != nullptr && !is_own_in_sync() &&
         decision_.vm.node == settings_.self;
}

bool relay::drive_failed(std::string why, bool hangs, std::uint64_t now_ms) {
  if (drive_ == drive::works) {
    if (is_finished() || !can_fail_over() || injected(replication_bug::never_fails_over))
      return false;
    drive_ = drive::holding;
    drive_error_ = std::move(why);
    holding_until_ms_ = now_ms + diskless_within_ms;
    repairs_.resize(is_repairing() ? 1 : 0);
  }
  if (hangs || !is_writer_) give_up();
  settle(now_ms);
  return true;
}

void relay::give_up() {
  if (std::exchange(drive_, drive::given_up) != drive::given_up && !has_exited_)
    actions_.push_back({.what = action::kind::kill_guest});
}

void relay::handle_failed_drive(clock_ms now_ms) {
  if (drive_ == drive::works) {
    // An earlier relay has lost the drive, and its migration has failed.
    if (is_writer_ || guest_ == guest::gone || !must_leave()) return;
    drive_error_ = "its replica is out of date";
    return give_up();
  }
  for (const auto& p : peers_)
    if (p && p->connected && p->status == replica_status::mode::out_of_date)
      hang_up(*p, "the local drive has failed", now_ms);
  end_pause();
  if (drive_ == drive::given_up || (guest_ == guest::gone && !decision_.open)) return;
  const bool has_crashed = has_exited_ && (!clean_end_ || drive_ == drive::holding);
  const bool is_late = drive_ == drive::holding && now_ms >= holding_until_ms_;
  if (has_crashed || is_late || is_any_held() || (!is_own_in_sync() && !decision_.is_ending))
    return give_up();
  const bool is_recorded = !is_own_in_sync() || injected(replication_bug::diskless_undecided);
  if (drive_ == drive::diskless || !is_recorded || !have_survivors_basis(now_ms)) return;
  drive_ = drive::diskless;
  actions_.push_back({.what = action::kind::go_diskless});
}

/// The failed drive may come back, and its stamp has the highest basis so far. After `recover`, it
/// would count as the newest replica. So the others get a higher one before they have more writes.
bool relay::have_survivors_basis(clock_ms now_ms) {
  if (injected(replication_bug::basis_on_dead_drive)) return true;
  if (diskless_basis_ == 0) diskless_basis_ = basis_of(decision_.generation);
  bool all = true;
  for (const auto& p : peers_) {
    if (!p || !gets_all_writes(p->node) || !may_be_in_sync(*p) ||
        p->known_stamp->basis >= diskless_basis_)
      continue;
    all = false;
    if (jobs_of(p->node) != 0) continue;
    p->requested_stamp = {p->known_stamp->generation, stamp::condition::complete, diskless_basis_};
    start({.what = action::kind::write_stamp, .replica = p->node, .mark = p->requested_stamp},
          now_ms);
  }
  return all;
}

std::optional<proposal> relay::proposal_without_drive(clock_ms now_ms) {
  proposal w{.what = change::out, .generation = decision_.generation, .diskless = true};
  const auto about_itself = [&](bool keeps_guest) {
    w.replica = settings_.self;
    w.failure = drive_error_;
    w.diskless = keeps_guest;
    return w;
  };
  const bool delivers =
      is_writer_ && settings_.lag_ms != 0 && !injected(replication_bug::fails_over_while_late);
  if (drive_ == drive::holding) {
    const auto lags = [](const auto& p) { return p && !p->late.empty(); };
    if (!decision_.open || !can_fail_over() || (delivers && std::ranges::any_of(peers_, lags)))
      return {};
    return about_itself(true);
  }
  if (drive_ == drive::diskless) {
    w.what = change::close;
    if (guest_ != guest::gone || !decision_.open || !has_drained(now_ms)) return {};
    return w;
  }
  // The guest must be gone first, because the cluster then starts another one at once.
  if (!has_exited_ && !injected(replication_bug::fails_over_while_it_runs)) return {};
  if (must_leave()) return about_itself(false);
  if (!can_fail_over()) return {};
  for (const auto& p : peers_)
    if (delivers && p && p->status == replica_status::mode::held) w.replica = p->node;
  w.diskless = false;
  if (w.replica) return w;
  return !delivers || has_drained(now_ms) ? std::optional{about_itself(false)} : std::nullopt;
}

}  // namespace blixard::replication
