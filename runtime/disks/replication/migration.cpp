#include "runtime/disks/replication/migration.hpp"

#include <utility>

#include "runtime/base/faults/injected_replication_bugs.hpp"

namespace blixard::replication {

// ---------------------------------------------------------------- source

void move_source::decide(const vm_location& vm, std::uint64_t now_ms) {
  if (vm.generation < vm_.generation) return;
  vm_ = vm;
  if (failure_ && failure_->generation < vm.generation) failure_.reset();
  if (!vm.to && !injected(replication_bug::handed_to_old_copy)) fail(move_failure::cause::copy_out);
  settle(now_ms);
}

void move_source::disks(disks_are now, std::uint64_t now_ms) {
  disks_ = now;
  settle(now_ms);
}

bool move_source::begin(std::uint64_t generation, std::uint64_t now_ms) {
  if (at_ != stage::idle || generation != vm_.generation || generation == attempt_.generation ||
      !vm_.to || vm_.node != self_)
    return false;
  attempt_ = vm_;
  cancelled_ = false;
  sent_bytes_ = stopped_ms_ = 0;
  steps_.push_back(move_step::spare_guest);
  enter(stage::waits, now_ms);
  settle(now_ms);
  return true;
}

void move_source::sent(std::uint64_t bytes, std::uint64_t of_bytes, std::uint64_t now_ms) {
  if (at_ != stage::sends || bytes <= sent_bytes_) return;
  sent_bytes_ = bytes;
  progress_ms_ = now_ms;
  if (of_bytes != 0 && bytes / sent_times_max >= of_bytes) hold();
  if (injected(replication_bug::closed_while_it_may_run) && disks_ != disks_are::none)
    steps_.push_back(move_step::close_disks);
  if (injected(replication_bug::handed_over_early)) completed(now_ms);
}

void move_source::completed(std::uint64_t now_ms) {
  if (at_ != stage::sends) return;
  hold();
  still_ms_ = stopped_ms_ == 0 ? 0 : now_ms - stopped_ms_;
  if (is_aborted()) return keep_here();
  if (!attempt_.verify) return close(now_ms);
  steps_.push_back(move_step::compare);
  enter(stage::compares, now_ms);
}

void move_source::failed(std::string why, std::uint64_t /*now_ms*/) {
  if (at_ != stage::sends) return;
  fail(move_failure::cause::said, std::move(why));
  keep_here();
}

void move_source::compared(std::string differences, std::uint64_t now_ms) {
  if (at_ != stage::compares) return;
  if (differences.empty()) return close(now_ms);
  fail(move_failure::cause::differs, std::move(differences));
  settle(now_ms);
}

void move_source::lost(std::string why, std::uint64_t now_ms) {
  fail(move_failure::cause::said, std::move(why));
  settle(now_ms);
}

void move_source::tick(std::uint64_t now_ms) {
  if (const auto wake = wake_ms(); wake && *wake <= now_ms) fail(move_failure::cause::stalled);
  settle(now_ms);
}

/// Stages that wait for the cluster have no timeout, because aborting would need the cluster too.
std::optional<std::uint64_t> move_source::wake_ms() const noexcept {
  const bool waits = at_ == stage::waits || at_ == stage::sends || at_ == stage::compares;
  return waits && !is_aborted() ? std::optional{progress_ms_ + move_timeout_ms} : std::nullopt;
}

std::optional<wish> move_source::wanted() const {
  if (at_ != stage::hands_over || is_aborted()) return {};
  return wish{.what = change::hand_over,
              .copy = attempt_.to,
              .vm_generation = attempt_.generation,
              .still_ms = still_ms_};
}

void move_source::settle(std::uint64_t now_ms) {
  if (at_ == stage::idle || at_ == stage::ended) return;
  if (vm_.node != self_ ||
      (vm_.placed != attempt_.placed && !injected(replication_bug::source_of_another_stay))) {
    steps_.push_back(move_step::end);
    return enter(stage::ended, now_ms);
  }
  switch (at_) {
    case stage::waits:
      if (is_aborted()) return keep_here();
      if (disks_ != disks_are::none && disks_ != disks_are::open) return;
      if (stops_first_) hold();
      steps_.push_back(move_step::send);
      return enter(stage::sends, now_ms);
    case stage::sends:
      if (is_aborted() && !std::exchange(cancelled_, true)) steps_.push_back(move_step::cancel);
      return;
    case stage::compares:
      if (is_aborted()) keep_here();
      return;
    case stage::closes:
      if (disks_ == disks_are::open || disks_ == disks_are::busy) return;
      if (is_aborted()) return keep_here();
      if (disks_ == disks_are::closed && !injected(replication_bug::source_keeps_locks))
        steps_.push_back(move_step::release_locks);
      return enter(stage::hands_over, now_ms);
    case stage::hands_over:
      // A failure is not enough to resume: the handover proposal may still be applied.
      if (vm_.generation != attempt_.generation ||
          (failure_ && injected(replication_bug::source_goes_on_early)))
        keep_here();
      return;
    case stage::idle:
    case stage::ended:
      return;
  }
}

/// Records a failure. Only the first one of an attempt is kept.
void move_source::fail(move_failure::cause why, std::string said) {
  if (at_ == stage::idle || at_ == stage::ended || is_aborted()) return;
  failure_ = {
      .generation = attempt_.generation, .why = why, .to = attempt_.to, .said = std::move(said)};
}

void move_source::enter(stage next, std::uint64_t now_ms) noexcept {
  at_ = next;
  progress_ms_ = now_ms;
}

void move_source::close(std::uint64_t now_ms) {
  if (injected(replication_bug::handed_over_open)) return enter(stage::hands_over, now_ms);
  if (disks_ != disks_are::none) steps_.push_back(move_step::close_disks);
  enter(stage::closes, now_ms);
  settle(now_ms);
}

void move_source::hold() {
  if (!std::exchange(holds_, true)) steps_.push_back(move_step::hold_guest);
}

/// Keeps the guest on this node. Precondition: QEMU is not sending, and no handover for this
/// attempt can be applied.
void move_source::keep_here() {
  const bool has_closed = at_ == stage::closes || at_ == stage::hands_over;
  if (has_closed && disks_ == disks_are::closed) steps_.push_back(move_step::open_disks);
  steps_.push_back(move_step::let_go);
  holds_ = false;
  at_ = stage::idle;
}

// ---------------------------------------------------------------- target

void move_target::decide(const vm_location& vm, std::uint64_t now_ms) {
  if (vm.generation < vm_.generation) return;
  vm_ = vm;
  settle(now_ms);
}

void move_target::disks(disks_are now, std::uint64_t now_ms) {
  disks_ = now;
  settle(now_ms);
}

void move_target::loaded(std::uint64_t now_ms) {
  if (!loaded_ms_) loaded_ms_ = now_ms;
  settle(now_ms);
}

void move_target::failed() {
  if (!loaded_ms_ && !std::exchange(is_over_, true)) steps_.push_back(move_step::end);
}

void move_target::settle(std::uint64_t now_ms) {
  if (is_over_ || vm_.generation <= generation_) return;
  // If the VM is elsewhere, or came here by cold migration or failover, this memory is older than
  // the disks.
  if (vm_.node != self_ ||
      (vm_.came_with != generation_ && !injected(replication_bug::any_memory_goes_on))) {
    is_over_ = true;
    return steps_.push_back(move_step::end);
  }
  if (!loaded_ms_ && !injected(replication_bug::handed_over_early)) return;
  if (has_disks_ && !std::exchange(opens_, true)) steps_.push_back(move_step::open_disks);
  if (has_disks_ && disks_ != disks_are::open && !injected(replication_bug::goes_on_unopened))
    return;
  is_over_ = true;
  still_ms_ = now_ms - loaded_ms_.value_or(now_ms);
  steps_.push_back(move_step::let_go);
}

}  // namespace blixard::replication
