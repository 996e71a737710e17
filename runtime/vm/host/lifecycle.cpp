#include "runtime/vm/host/lifecycle.hpp"

#include <algorithm>
#include <utility>

#include "messages/check.hpp"
#include "messages/domain/vm_stops.hpp"

namespace blixard::vm {

using describe::because;
using describe::make_reason;
using describe::verbatim_reason;

namespace {

std::uint64_t backoff(const restart_policy& policy, std::uint32_t failures) {
  std::uint64_t wait = policy.backoff_ms;
  for (std::uint32_t i = 1; i < failures && wait < policy.backoff_max_ms; ++i) wait *= 2;
  return std::min(wait, policy.backoff_max_ms);
}

/// Appends the VM's last output to a reason.
pb::Why with_tail(pb::Why why, const std::string& tail) {
  if (why.has_because()) return why;
  if (why.code() != pb::Why::SAID) return because(std::move(why), verbatim_reason(tail));
  if (!tail.empty()) *why.mutable_said() += ": " + tail;
  return why;
}

}  // namespace

void lifecycle::set_desired(const desired_state& d, std::uint64_t now_ms) {
  if (desired_ && d.generation < desired_->generation) return;
  const bool fresh = !desired_ || d.generation > desired_->generation;
  const bool first = !desired_;
  desired_ = d;
  if (fresh) pause_pending_ = false;
  if (first && adopting_ && deadline_) *deadline_ += d.extra_start_ms;
  if (const auto exit = std::exchange(early_exit_, std::nullopt)) ended(*exit, now_ms);
  const bool idle = condition_ == condition::waiting || condition_ == condition::restart_pending ||
                    condition_ == condition::gave_up || condition_ == condition::failed ||
                    (condition_ == condition::finished && wants_up());
  if (fresh && !first && idle) {
    // A new generation resets the failure count and any back-off.
    enter(condition::absent);
    failures_ = 0;
    why_.Clear();
    deadline_.reset();
  }
  settle(now_ms);
}

void lifecycle::lease(bool valid, std::uint64_t now_ms) {
  lease_valid_ = valid;
  settle(now_ms);
}

void lifecycle::adopt(const adopted_state& found, std::uint64_t now_ms) {
  CHECK(condition_ == condition::absent);
  enter(found.now);
  honoured_restarts_ = found.restarts;
  failures_ = found.failures;
  up_since_ms_ = now_ms;
  if (found.now == condition::starting) deadline_ = now_ms + start_timeout_ms();
  adopting_ = found.now == condition::starting;
  settle(now_ms);
}

void lifecycle::preparing(const std::string& progress_text, std::uint64_t now_ms) {
  if (condition_ != condition::starting || booting_) return;
  why_ = verbatim_reason(progress_text);
  deadline_ = now_ms + start_timeout_ms();
}

void lifecycle::booting(std::uint64_t now_ms) {
  if (condition_ != condition::starting || std::exchange(booting_, true)) return;
  adopting_ = false;
  deadline_ = now_ms + limits_.boot_deadline_ms;
}

void lifecycle::replace(std::uint64_t now_ms) {
  if (condition_ == condition::starting || is_up()) begin_stop(action::kill, now_ms);
}

void lifecycle::started(std::uint64_t now_ms) {
  if (condition_ != condition::starting) return;
  adopting_ = false;
  enter(condition::running);
  up_since_ms_ = now_ms;
  why_.Clear();
  deadline_.reset();
  settle(now_ms);
}

void lifecycle::paused(std::uint64_t now_ms) {
  if (!is_up() || condition_ == condition::paused) return;
  enter(condition::paused);
  pause_pending_ = false;
  why_.Clear();
  deadline_.reset();
  settle(now_ms);
}

void lifecycle::resumed(std::uint64_t now_ms) {
  if (condition_ == condition::stopping && !killed_ && stall_) {
    stall_.reset();
    why_ = make_reason(pb::Why::ASKED_TO_STOP, {stop_timeout_ms()});
  }
  if (!is_up() || condition_ == condition::running) return;
  enter(condition::running);
  pause_pending_ = false;
  why_.Clear();
  deadline_.reset();
  settle(now_ms);
}

void lifecycle::stalled(const std::string& what, std::uint64_t now_ms) {
  if (condition_ == condition::stopping && !killed_) return stall_stop(what, now_ms);
  if (!is_up()) return;
  // If the user paused the VM, do not report the disk error until the VM should resume.
  if (desired_ && desired_->state == want::paused) return paused(now_ms);
  if (condition_ != condition::stalled) deadline_ = now_ms + limits_.resume_every_ms;
  enter(condition::stalled);
  why_ = verbatim_reason(what);
  settle(now_ms);
}

void lifecycle::broken(const std::string& what, std::uint64_t now_ms) {
  if (!is_up() && condition_ != condition::starting) return;
  stop_failure_ = verbatim_reason(what);
  begin_stop(action::kill, now_ms);
}

void lifecycle::unhealthy(describe::reason why, std::uint64_t healthy_for_ms,
                          std::uint64_t now_ms) {
  if (condition_ != condition::running) return;
  stop_failure_ = std::move(why);
  if (!desired_ || healthy_for_ms < desired_->policy.backoff_max_ms) up_since_ms_ = 0;
  begin_stop(action::power_down, now_ms);
}

void lifecycle::remark(const std::string& what, std::uint64_t now_ms) {
  if (is_up()) why_ = verbatim_reason(what);
  settle(now_ms);
}

void lifecycle::exited(const exit_info& info, std::uint64_t now_ms) {
  const condition before = condition_;
  deadline_.reset();
  pause_pending_ = false;
  adopting_ = false;
  enter(condition::absent);
  why_ = verbatim_reason(info.reason);
  if (before == condition::stopping && stop_failure_.code() == pb::Why::NOTHING) {
    failures_ = 0;
    why_ = stop_timed_out_ ? make_reason(pb::Why::NOT_STOPPED, {stop_timeout_ms()}) : pb::Why{};
    if (stop_timed_out_ && stall_) why_.set_said(stall_->what);
  } else if (before == condition::stopping) {
    fail(with_tail(std::exchange(stop_failure_, {}), info.tail), false, now_ms);
  } else {
    ended(info, now_ms);
  }
  settle(now_ms);
}

/// Handles an exit that the lifecycle did not request.
void lifecycle::ended(const exit_info& info, std::uint64_t now_ms) {
  if (!desired_) {
    early_exit_ = info;
    return;
  }
  const restart_policy& policy = desired_->policy;
  if (info.by == ended_by::lease) {
    outlived_lease_ = true;
  } else if (info.host_stops) {
    schedule_restart(verbatim_reason(info.reason), limits_.host_stop_ms, now_ms);
  } else if (info.has_memory) {
    why_.Clear();
  } else if (!info.finished) {
    fail(with_tail(verbatim_reason(info.reason), info.tail), info.is_permanent, now_ms);
  } else {
    failures_ = 0;
    why_ = because(make_reason(pb::Why::FINISHED), verbatim_reason(info.reason));
    if (policy.when == restart_when::always)
      schedule_restart(why_, policy.backoff_ms, now_ms);
    else
      enter(condition::finished);
  }
}

void lifecycle::schedule_restart(pb::Why why, std::uint64_t wait_ms, std::uint64_t now_ms) {
  enter(condition::restart_pending);
  deadline_ = now_ms + wait_ms;
  why_ = std::move(why);
  *why_.mutable_then() = make_reason(pb::Why::STARTS_AGAIN, {wait_ms});
}

void lifecycle::fail(pb::Why why, bool is_permanent, std::uint64_t now_ms) {
  const restart_policy policy = desired_ ? desired_->policy : restart_policy{};
  ++crashes_;
  const bool stable = up_since_ms_ != 0 && now_ms - up_since_ms_ >= policy.backoff_max_ms;
  failures_ = stable ? 1 : failures_ + 1;
  up_since_ms_ = 0;
  why_ = std::move(why);
  if (policy.when == restart_when::never) {
    enter(condition::failed);
    *why_.mutable_then() = make_reason(pb::Why::STAYS_FAILED);
    return;
  }
  if (is_permanent || failures_ > policy.max_restarts) {
    enter(condition::gave_up);
    if (!is_permanent && policy.max_restarts > 0)
      *why_.mutable_then() = make_reason(pb::Why::GAVE_UP_AFTER, {policy.max_restarts});
    return;
  }
  const std::uint64_t wait = backoff(policy, failures_);
  enter(condition::waiting);
  deadline_ = now_ms + wait;
  *why_.mutable_then() = make_reason(pb::Why::RESTARTS, {failures_, policy.max_restarts, wait});
}

void lifecycle::tick(std::uint64_t now_ms) { settle(now_ms); }

bool lifecycle::waits_for_lease() const {
  return condition_ == condition::absent && desired_ && wants_up() && !lease_valid_;
}

std::vector<action> lifecycle::take_actions() { return std::exchange(actions_, {}); }

void lifecycle::settle(std::uint64_t now_ms) {
  if (!desired_) return;  // adopted, and the desired state has not arrived yet
  while (step(now_ms)) {
  }
}

bool lifecycle::step(std::uint64_t now_ms) {
  switch (condition_) {
    case condition::absent:
      return step_absent(now_ms);
    case condition::starting:
    case condition::running:
    case condition::paused:
    case condition::stalled:
      return step_up(now_ms);
    case condition::stopping:
      return step_stopping(now_ms);
    case condition::waiting:
    case condition::restart_pending:
      if (wants_up() && now_ms < *deadline_) return false;
      deadline_.reset();
      enter(condition::absent);
      return true;
    case condition::finished:
    case condition::failed:
    case condition::gave_up:
      return step_ended();
    case condition::gone:
      return false;
  }
  return false;
}

/// A finished or failed VM stays in its condition until the desired state changes.
bool lifecycle::step_ended() {
  const bool is_finished = condition_ == condition::finished;
  const bool again = is_finished && (desired_->restarts > honoured_restarts_ ||
                                     desired_->policy.when == restart_when::always);
  const bool stays = wants_up() ? !again : is_finished && desired_->state == want::stopped;
  if (stays) return false;
  enter(condition::absent);
  return true;
}

bool lifecycle::waits_for_others(std::uint64_t now_ms) {
  if (why_.code() == pb::Why::STARTS_AFTER) why_.Clear();
  if (desired_->waits_for.empty()) return false;
  if (!others_deadline_ms_) others_deadline_ms_ = now_ms + limits_.waits_for_ms;
  if (now_ms >= *others_deadline_ms_) return false;
  why_ = make_reason(pb::Why::STARTS_AFTER, {}, {desired_->waits_for});
  deadline_ = others_deadline_ms_;
  return true;
}

bool lifecycle::step_absent(std::uint64_t now_ms) {
  if (others_deadline_ms_) deadline_.reset();
  if (!wants_up()) others_deadline_ms_.reset();
  if (wants_removal()) {
    if (desired_->state == want::deleted) act(action::remove);
    enter(condition::gone);
    return true;
  }
  if (desired_->state == want::stopped) {
    if (!stop_timed_out_) why_.Clear();
    return false;
  }
  stop_timed_out_ = false;
  if (!lease_valid_) {
    why_ = make_reason(outlived_lease_ ? pb::Why::LEASE_ENDED : pb::Why::WAITS_FOR_LEASE);
    return false;
  }
  if (waits_for_others(now_ms)) return false;
  others_deadline_ms_.reset();
  outlived_lease_ = false;
  honoured_restarts_ = desired_->restarts;
  deadline_ = now_ms + start_timeout_ms();
  booting_ = false;
  enter(condition::starting);
  act(action::start);
  return true;
}

bool lifecycle::must_end_at_once() const {
  const bool is_halted = condition_ == condition::paused || condition_ == condition::stalled ||
                         (condition_ == condition::stopping && stall_);
  const bool may_shut_down =
      desired_->state == want::deleted && desired_->shuts_down_first && !is_halted;
  return desired_->force || (wants_removal() && !may_shut_down);
}

bool lifecycle::step_up(std::uint64_t now_ms) {
  const bool restart = desired_->restarts > honoured_restarts_;
  const bool is_starting = condition_ == condition::starting;
  // For a suspend, the guard stops the VM. A VM that is still starting is suspended once it is up.
  const bool is_kept = desired_->suspends && desired_->state == want::stopped && !restart;
  if (is_kept && !is_starting) {
    deadline_.reset();
    return false;
  }
  if ((!wants_up() && !is_kept) || restart) {
    const bool in_hurry = must_end_at_once();
    // An adopted VM may have been running for a long time: wait for its state, then stop it
    // gracefully.
    if (adopting_ && !in_hurry && now_ms < *deadline_) return false;
    const bool kills = in_hurry || is_starting;
    begin_stop(kills ? action::kill : action::power_down, now_ms);
    return true;
  }
  if (is_starting) {
    if (now_ms < *deadline_) return false;
    stop_failure_ = booting_ ? make_reason(pb::Why::NOT_BOOTED, {limits_.boot_deadline_ms})
                             : make_reason(pb::Why::NOT_UP, {start_timeout_ms()});
    begin_stop(action::kill, now_ms);
    return true;
  }
  if (condition_ == condition::stalled) return step_stalled(now_ms);
  const bool should_pause = desired_->state == want::paused;
  const bool is_paused = condition_ == condition::paused;
  if (should_pause != is_paused && !pause_pending_) {
    pause_pending_ = true;
    act(should_pause ? action::pause : action::resume);
  }
  return false;
}

bool lifecycle::step_stalled(std::uint64_t now_ms) {
  if (desired_->state == want::paused) {
    enter(condition::paused);
    why_.Clear();
    deadline_.reset();
    return true;
  }
  if (deadline_ && now_ms < *deadline_) return false;
  deadline_ = now_ms + limits_.resume_every_ms;
  act(action::resume);
  return false;
}

void lifecycle::begin_stop(action how, std::uint64_t now_ms) {
  // A paused guest does not notice the power button.
  const bool is_halted = condition_ == condition::paused || condition_ == condition::stalled;
  if (how == action::power_down && is_halted) act(action::resume);
  act(how);
  killed_ = how == action::kill;
  stop_timed_out_ = false;
  stop_by_ms_ = now_ms + (killed_ ? limits_.kill_again_ms : stop_timeout_ms());
  deadline_ = killed_ ? stop_by_ms_ : std::min(stop_by_ms_, now_ms + limits_.press_every_ms);
  const bool was_stalled = condition_ == condition::stalled;
  const auto cause = why_.said();
  enter(condition::stopping);
  why_ = killed_ ? pb::Why{} : make_reason(pb::Why::ASKED_TO_STOP, {stop_timeout_ms()});
  stall_.reset();
  if (was_stalled && !killed_) stall_stop(cause, now_ms);
}

/// Announces that the stop will not wait long for a guest that an error keeps paused.
void lifecycle::stall_stop(const std::string& what, std::uint64_t now_ms) {
  stall_ = stall{what, stall_ ? stall_->since_ms : now_ms};
  deadline_ = std::min(*deadline_, kill_at_ms());
  why_ = verbatim_reason("the guest cannot shut down, and is killed within " +
                         std::to_string(limits_.stalled_stop_ms / 1000) +
                         " s unless it can continue: " + what);
}

std::uint64_t lifecycle::kill_at_ms() const {
  return stall_ ? std::min(stop_by_ms_, stall_->since_ms + limits_.stalled_stop_ms) : stop_by_ms_;
}

bool lifecycle::step_stopping(std::uint64_t now_ms) {
  const bool hurry = !killed_ && must_end_at_once();
  if (!hurry && now_ms < *deadline_) return false;
  if (!hurry && !killed_ && now_ms < kill_at_ms()) {
    act(action::repeat_power_down);
    deadline_ = std::min(kill_at_ms(), now_ms + limits_.press_every_ms);
    return false;
  }
  stop_timed_out_ = stop_timed_out_ || (!killed_ && !hurry);
  if (killed_) why_ = make_reason(pb::Why::DOES_NOT_DIE);
  killed_ = true;
  act(action::kill);
  deadline_ = now_ms + limits_.kill_again_ms;
  return true;
}

}  // namespace blixard::vm
