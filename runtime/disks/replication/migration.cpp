#include "runtime/disks/replication/migration.hpp"

#include <algorithm>
#include <utility>

#include "runtime/base/faults/injected_replication_bugs.hpp"

namespace blixard::replication {

// ---------------------------------------------------------------- source

void migration_source::decide(const vm_location& vm, std::uint64_t now_ms) {
  if (vm.generation < vm_.generation) return;
  if (vm.max_downtime_ms != vm_.max_downtime_ms) throttled_at_bytes_ = progress_.sent_bytes;
  vm_ = vm;
  if (failure_ && failure_->generation < vm.generation) failure_.reset();
  if (!vm.to && !injected(replication_bug::handed_to_old_replica))
    fail(migration_failure::cause::replica_out);
  settle(now_ms);
}

void migration_source::disks(disk_status now, std::uint64_t now_ms) {
  disks_ = now;
  settle(now_ms);
}

bool migration_source::begin(std::uint64_t generation, std::uint64_t now_ms) {
  if (stage_ != stage::idle || generation != vm_.generation || generation == attempt_.generation ||
      !vm_.to || vm_.node != self_)
    return false;
  attempt_ = vm_;
  cancelled_ = false;
  progress_ = {};
  throttled_at_bytes_ = dirty_bytes_ = stopped_ms_ = 0;
  began_ms_ = now_ms;
  steps_.push_back(migration_step::suppress_pauses);
  enter(stage::waiting, now_ms);
  settle(now_ms);
  return true;
}

void migration_source::sent(const transfer_progress& progress, std::uint64_t now_ms) {
  if (stage_ != stage::sending || progress.sent_bytes <= progress_.sent_bytes) return;
  progress_ = progress;
  progress_ms_ = now_ms;
  if (progress.throttle_percent < throttle_max_percent &&
      !injected(replication_bug::gives_up_unthrottled)) {
    throttled_at_bytes_ = progress.sent_bytes;
    dirty_bytes_ = 0;
  }
  dirty_bytes_ = std::max(dirty_bytes_, progress.left_bytes);
  limit_transfer(now_ms);
  if (injected(replication_bug::closed_while_it_may_run) && disks_ != disk_status::none)
    steps_.push_back(migration_step::close_disks);
  if (injected(replication_bug::handed_over_early)) completed(now_ms);
}

/// Ends a transfer that does not converge, by pausing the guest or by failing.
void migration_source::limit_transfer(std::uint64_t now_ms) {
  if (pauses_first_ || stopped_ms_ != 0) return;
  if (vm_.max_downtime_ms == 0 || vm_.is_urgent ||
      injected(replication_bug::pauses_despite_limit)) {
    if (has_sent(sent_memory_multiple_max)) hold();
    return;
  }
  const auto elapsed_ms = std::max<std::uint64_t>(now_ms - began_ms_, 1);
  if (holds_guest_ || (!has_sent(throttled_multiple_max, throttled_at_bytes_) &&
                       !(has_sent(total_multiple_max) && elapsed_ms >= migration_timeout_ms)))
    return;
  if (vm_.may_exceed_downtime && !injected(replication_bug::drain_gives_up)) return hold();
  const auto bytes_per_ms = std::max<std::uint64_t>(progress_.sent_bytes / elapsed_ms, 1);
  fail_downtime(std::max<std::uint64_t>(dirty_bytes_ / bytes_per_ms * 100 / switchover_percent,
                                        std::uint64_t{vm_.max_downtime_ms} + 1));
  settle(now_ms);
}

bool migration_source::has_sent(std::uint64_t multiple, std::uint64_t since_bytes) const noexcept {
  return progress_.total_bytes != 0 &&
         (progress_.sent_bytes - since_bytes) / multiple >= progress_.total_bytes;
}

std::uint64_t migration_source::switchover_ms() const noexcept {
  const std::uint64_t most_ms =
      vm_.max_downtime_ms == 0 ? 1000 : vm_.max_downtime_ms * switchover_percent / 100;
  if (progress_.rounds >= 6) return most_ms;
  return std::min<std::uint64_t>(most_ms, progress_.rounds < 4 ? 50 : 300);
}

/// Returns when QEMU's pause for the last pass reaches a limit that must not be exceeded.
std::optional<std::uint64_t> migration_source::pause_deadline_ms() const noexcept {
  if (stage_ != stage::sending || stopped_ms_ == 0 || holds_guest_ || vm_.max_downtime_ms == 0 ||
      vm_.may_exceed_downtime || injected(replication_bug::last_pass_unbounded))
    return {};
  return stopped_ms_ + vm_.max_downtime_ms;
}

void migration_source::completed(std::uint64_t now_ms) {
  if (stage_ != stage::sending) return;
  hold();
  downtime_ms_ = stopped_ms_ == 0 ? 0 : now_ms - stopped_ms_;
  if (is_aborted()) return keep_guest_on_source();
  if (!attempt_.verify) return close(now_ms);
  steps_.push_back(migration_step::compare);
  enter(stage::comparing, now_ms);
}

void migration_source::failed(std::string why, std::uint64_t /*now_ms*/) {
  if (stage_ != stage::sending) return;
  fail(migration_failure::cause::message, std::move(why));
  keep_guest_on_source();
}

void migration_source::compared(std::string differences, std::uint64_t now_ms) {
  if (stage_ != stage::comparing) return;
  if (differences.empty()) return close(now_ms);
  fail(migration_failure::cause::differs, std::move(differences));
  settle(now_ms);
}

void migration_source::lost(std::string why, std::uint64_t now_ms) {
  fail(migration_failure::cause::message, std::move(why));
  settle(now_ms);
}

void migration_source::tick(std::uint64_t now_ms) {
  if (const auto deadline = pause_deadline_ms(); deadline && *deadline <= now_ms) fail_downtime(0);
  if (const auto wake = wake_ms(); wake && *wake <= now_ms) fail(migration_failure::cause::stalled);
  settle(now_ms);
}

/// Stages that wait for the cluster have no timeout, because aborting would need the cluster too.
std::optional<std::uint64_t> migration_source::wake_ms() const noexcept {
  const bool waiting =
      stage_ == stage::waiting || stage_ == stage::sending || stage_ == stage::comparing;
  if (!waiting || is_aborted()) return {};
  return std::min(progress_ms_ + migration_timeout_ms, pause_deadline_ms().value_or(UINT64_MAX));
}

std::optional<proposal> migration_source::wanted() const {
  if (stage_ != stage::handing_over || is_aborted()) return {};
  return proposal{.what = change::hand_over,
                  .replica = attempt_.to,
                  .vm_generation = attempt_.generation,
                  .still_ms = downtime_ms_};
}

void migration_source::settle(std::uint64_t now_ms) {
  if (stage_ == stage::idle || stage_ == stage::ended) return;
  if (vm_.node != self_ ||
      (vm_.placed != attempt_.placed && !injected(replication_bug::source_of_another_stay))) {
    steps_.push_back(migration_step::end);
    return enter(stage::ended, now_ms);
  }
  switch (stage_) {
    case stage::waiting:
      if (is_aborted()) return keep_guest_on_source();
      if (disks_ != disk_status::none && disks_ != disk_status::open) return;
      if (pauses_first_) hold();
      steps_.push_back(migration_step::send);
      return enter(stage::sending, now_ms);
    case stage::sending:
      if (is_aborted() && !std::exchange(cancelled_, true))
        steps_.push_back(migration_step::cancel);
      return;
    case stage::comparing:
      if (is_aborted()) keep_guest_on_source();
      return;
    case stage::closing:
      if (disks_ == disk_status::open || disks_ == disk_status::busy) return;
      if (is_aborted()) return keep_guest_on_source();
      if (disks_ == disk_status::closed && !injected(replication_bug::source_keeps_locks))
        steps_.push_back(migration_step::release_locks);
      return enter(stage::handing_over, now_ms);
    case stage::handing_over:
      // A failure is not enough to resume: the handover proposal may still be applied.
      if (vm_.generation != attempt_.generation ||
          (failure_ && injected(replication_bug::source_resumes_early)))
        keep_guest_on_source();
      return;
    case stage::idle:
    case stage::ended:
      return;
  }
}

/// Records a failure. Only the first one of an attempt is kept.
void migration_source::fail(migration_failure::cause why, std::string message) {
  if (stage_ == stage::idle || stage_ == stage::ended || is_aborted()) return;
  failure_ = {.generation = attempt_.generation,
              .why = why,
              .to = attempt_.to,
              .message = std::move(message)};
}

void migration_source::fail_downtime(std::uint64_t needed_ms) {
  if (is_aborted()) return;
  failure_ = {.generation = attempt_.generation,
              .why = migration_failure::cause::downtime,
              .to = attempt_.to,
              .max_downtime_ms = vm_.max_downtime_ms,
              .needed_downtime_ms = needed_ms};
}

void migration_source::enter(stage next, std::uint64_t now_ms) noexcept {
  stage_ = next;
  progress_ms_ = now_ms;
}

void migration_source::close(std::uint64_t now_ms) {
  if (injected(replication_bug::handed_over_open)) return enter(stage::handing_over, now_ms);
  if (disks_ != disk_status::none) steps_.push_back(migration_step::close_disks);
  enter(stage::closing, now_ms);
  settle(now_ms);
}

void migration_source::hold() {
  if (!std::exchange(holds_guest_, true)) steps_.push_back(migration_step::hold_guest);
}

/// Keeps the guest on this node. Precondition: QEMU is not sending, and no handover for this
/// attempt can be applied.
void migration_source::keep_guest_on_source() {
  const bool has_closed = stage_ == stage::closing || stage_ == stage::handing_over;
  if (has_closed && disks_ == disk_status::closed) steps_.push_back(migration_step::open_disks);
  steps_.push_back(migration_step::release_guest);
  holds_guest_ = false;
  stage_ = stage::idle;
}

// ---------------------------------------------------------------- target

void migration_target::decide(const vm_location& vm, std::uint64_t now_ms) {
  if (vm.generation < vm_.generation) return;
  vm_ = vm;
  settle(now_ms);
}

void migration_target::disks(disk_status now, std::uint64_t now_ms) {
  disks_ = now;
  settle(now_ms);
}

void migration_target::loaded(std::uint64_t now_ms) {
  if (!loaded_ms_) loaded_ms_ = now_ms;
  settle(now_ms);
}

void migration_target::failed() {
  if (!loaded_ms_ && !std::exchange(is_finished_, true)) steps_.push_back(migration_step::end);
}

void migration_target::settle(std::uint64_t now_ms) {
  if (is_finished_ || vm_.generation <= generation_) return;
  // If the VM is elsewhere, or came here by cold migration or failover, this memory is older than
  // the disks.
  if (vm_.node != self_ ||
      (vm_.arrived_attempt != generation_ && !injected(replication_bug::any_memory_resumes))) {
    is_finished_ = true;
    return steps_.push_back(migration_step::end);
  }
  if (!loaded_ms_ && !injected(replication_bug::handed_over_early)) return;
  if (has_disks_ && !std::exchange(open_requested_, true))
    steps_.push_back(migration_step::open_disks);
  if (has_disks_ && disks_ != disk_status::open && !injected(replication_bug::resumes_unopened))
    return;
  is_finished_ = true;
  downtime_ms_ = now_ms - loaded_ms_.value_or(now_ms);
  steps_.push_back(migration_step::release_guest);
}

}  // namespace blixard::replication
