#include "runtime/vm/host/lifecycle.hpp"

#include <algorithm>
#include <utility>

#include "messages/check.hpp"

namespace blixard::vm {

using describe::because;
using describe::make_reason;
using describe::said;

namespace {

std::uint64_t backoff(const restart_policy& policy, std::uint32_t failures) {
  std::uint64_t wait = policy.backoff_ms;
  for (std::uint32_t i = 1; i < failures && wait < policy.backoff_max_ms; ++i) wait *= 2;
  return std::min(wait, policy.backoff_max_ms);
}

/// With the last words of the VM.
pb::Why with_tail(pb::Why why, const std::string& tail) {
  if (why.has_because()) return why;
  if (why.code() != pb::Why::SAID) return because(std::move(why), said(tail));
  if (!tail.empty()) *why.mutable_said() += ": " + tail;
  return why;
}

}  // namespace

void lifecycle::desire(const desired_state& d, std::uint64_t now_ms) {
  if (desired_ && d.generation < desired_->generation) return;
  const bool fresh = !desired_ || d.generation > desired_->generation;
  const bool first = !desired_;
  desired_ = d;
  if (fresh) asked_ = false;
  const bool idle = condition_ == condition::waiting || condition_ == condition::detached ||
                    condition_ == condition::gave_up || condition_ == condition::failed ||
                    (condition_ == condition::finished && wants_up());
  if (fresh && !first && idle) {
    // A person or the cluster asked again: begin anew.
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

void lifecycle::adopt(const found_state& found, std::uint64_t now_ms) {
  CHECK(condition_ == condition::absent);
  enter(found.now);
  honoured_ = found.restarts;
  failures_ = found.failures;
  up_since_ms_ = now_ms;
  if (found.now == condition::starting) deadline_ = now_ms + limits_.start_deadline_ms;
  meeting_ = found.now == condition::starting;
  settle(now_ms);
}

void lifecycle::prepares(const std::string& how_far, std::uint64_t now_ms) {
  if (condition_ != condition::starting || booting_) return;
  why_ = said(how_far);
  deadline_ = now_ms + limits_.start_deadline_ms;
}

void lifecycle::boots(std::uint64_t now_ms) {
  if (condition_ != condition::starting || std::exchange(booting_, true)) return;
  meeting_ = false;
  deadline_ = now_ms + limits_.boot_deadline_ms;
}

void lifecycle::replace(std::uint64_t now_ms) {
  if (condition_ == condition::starting || is_up()) begin_stop(action::kill, now_ms);
}

void lifecycle::started(std::uint64_t now_ms) {
  if (condition_ != condition::starting) return;
  meeting_ = false;
  enter(condition::running);
  up_since_ms_ = now_ms;
  why_.Clear();
  deadline_.reset();
  settle(now_ms);
}

void lifecycle::paused(std::uint64_t now_ms) {
  if (!is_up() || condition_ == condition::paused) return;
  enter(condition::paused);
  asked_ = false;
  why_.Clear();
  deadline_.reset();
  settle(now_ms);
}

void lifecycle::resumed(std::uint64_t now_ms) {
  if (!is_up() || condition_ == condition::running) return;
  enter(condition::running);
  asked_ = false;
  why_.Clear();
  deadline_.reset();
  settle(now_ms);
}

void lifecycle::stalled(const std::string& what, std::uint64_t now_ms) {
  if (!is_up()) return;
  // Somebody who paused it is not told about the disk before it is to go on.
  if (desired_ && desired_->state == want::paused) return paused(now_ms);
  if (condition_ != condition::stalled) deadline_ = now_ms + limits_.go_on_every_ms;
  enter(condition::stalled);
  why_ = said(what);
  settle(now_ms);
}

void lifecycle::broken(const std::string& what, std::uint64_t now_ms) {
  if (!is_up() && condition_ != condition::starting) return;
  failing_ = said(what);
  begin_stop(action::kill, now_ms);
}

void lifecycle::unhealthy(describe::reason why, std::uint64_t well_for_ms, std::uint64_t now_ms) {
  if (condition_ != condition::running) return;
  failing_ = std::move(why);
  if (!desired_ || well_for_ms < desired_->policy.backoff_max_ms) up_since_ms_ = 0;
  begin_stop(action::power_down, now_ms);
}

void lifecycle::remark(const std::string& what, std::uint64_t now_ms) {
  if (is_up()) why_ = said(what);
  settle(now_ms);
}

void lifecycle::exited(const exit_info& info, std::uint64_t now_ms) {
  const condition before = condition_;
  deadline_.reset();
  asked_ = false;
  meeting_ = false;
  enter(condition::absent);
  why_ = said(info.reason);
  if (before == condition::stopping && failing_.code() == pb::Why::NOTHING) {
    failures_ = 0;
    why_ = overdue_ ? make_reason(pb::Why::NOT_STOPPED, {stop_timeout_ms()}) : pb::Why{};
  } else if (before == condition::stopping) {
    fail(with_tail(std::exchange(failing_, {}), info.tail), false, now_ms);
  } else {
    ended(info, now_ms);
  }
  settle(now_ms);
}

/// Nobody here has asked for its end.
void lifecycle::ended(const exit_info& info, std::uint64_t now_ms) {
  const restart_policy policy = desired_ ? desired_->policy : restart_policy{};
  if (info.by == ended_by::lease) {
    outlived_lease_ = true;
  } else if (info.host_stops) {
    rest(said(info.reason), limits_.host_stop_ms, now_ms);
  } else if (info.has_memory) {
    why_.Clear();
  } else if (!info.finished) {
    fail(with_tail(said(info.reason), info.tail), info.hopeless, now_ms);
  } else {
    failures_ = 0;
    why_ = because(make_reason(pb::Why::FINISHED), said(info.reason));
    if (policy.when == restart_when::always)
      rest(why_, policy.backoff_ms, now_ms);
    else
      enter(condition::finished);
  }
}

void lifecycle::rest(pb::Why why, std::uint64_t wait_ms, std::uint64_t now_ms) {
  enter(condition::detached);
  deadline_ = now_ms + wait_ms;
  why_ = std::move(why);
  *why_.mutable_then() = make_reason(pb::Why::STARTS_AGAIN, {wait_ms});
}

void lifecycle::fail(pb::Why why, bool hopeless, std::uint64_t now_ms) {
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
  if (hopeless || failures_ > policy.max_restarts) {
    enter(condition::gave_up);
    if (!hopeless && policy.max_restarts > 0)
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
  if (!desired_) return;  // found at the start, nobody has said yet what it is to be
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
    case condition::detached:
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

/// It stays as it is until somebody wants something else of it.
bool lifecycle::step_ended() {
  const bool is_finished = condition_ == condition::finished;
  const bool again = is_finished && (desired_->restarts > honoured_ ||
                                     desired_->policy.when == restart_when::always);
  const bool stays = wants_up() ? !again : is_finished && desired_->state == want::stopped;
  if (stays) return false;
  enter(condition::absent);
  return true;
}

bool lifecycle::waits_its_turn(std::uint64_t now_ms) {
  if (why_.code() == pb::Why::STARTS_AFTER) why_.Clear();
  if (desired_->waits_for.empty()) return false;
  if (!turn_ms_) turn_ms_ = now_ms + limits_.waits_for_ms;
  if (now_ms >= *turn_ms_) return false;
  why_ = make_reason(pb::Why::STARTS_AFTER, {}, {desired_->waits_for});
  deadline_ = turn_ms_;
  return true;
}

bool lifecycle::step_absent(std::uint64_t now_ms) {
  if (turn_ms_) deadline_.reset();
  if (!wants_up()) turn_ms_.reset();
  if (wants_end()) {
    if (desired_->state == want::deleted) act(action::remove);
    enter(condition::gone);
    return true;
  }
  if (desired_->state == want::stopped) {
    if (!overdue_) why_.Clear();
    return false;
  }
  overdue_ = false;
  if (!lease_valid_) {
    why_ = make_reason(outlived_lease_ ? pb::Why::LEASE_ENDED : pb::Why::WAITS_FOR_LEASE);
    return false;
  }
  if (waits_its_turn(now_ms)) return false;
  turn_ms_.reset();
  outlived_lease_ = false;
  honoured_ = desired_->restarts;
  deadline_ = now_ms + limits_.start_deadline_ms;
  booting_ = false;
  enter(condition::starting);
  act(action::start);
  return true;
}

bool lifecycle::step_up(std::uint64_t now_ms) {
  const bool restart = desired_->restarts > honoured_;
  const bool is_starting = condition_ == condition::starting;
  // Its guard ends it. One that is still on its way up is suspended when it has got there.
  const bool is_kept = desired_->suspends && desired_->state == want::stopped && !restart;
  if (is_kept && !is_starting) {
    deadline_.reset();
    return false;
  }
  if ((!wants_up() && !is_kept) || restart) {
    const bool in_hurry = desired_->force || wants_end();
    // Up for long, perhaps: once it is reached, it is asked like any other.
    if (meeting_ && !in_hurry && now_ms < *deadline_) return false;
    const bool at_once = in_hurry || is_starting;
    begin_stop(at_once ? action::kill : action::power_down, now_ms);
    return true;
  }
  if (is_starting) {
    if (now_ms < *deadline_) return false;
    failing_ = booting_ ? make_reason(pb::Why::NOT_BOOTED, {limits_.boot_deadline_ms})
                        : make_reason(pb::Why::NOT_UP, {limits_.start_deadline_ms});
    begin_stop(action::kill, now_ms);
    return true;
  }
  if (condition_ == condition::stalled) return step_stalled(now_ms);
  const bool should_pause = desired_->state == want::paused;
  const bool is_paused = condition_ == condition::paused;
  if (should_pause != is_paused && !asked_) {
    asked_ = true;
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
  deadline_ = now_ms + limits_.go_on_every_ms;
  act(action::resume);
  return false;
}

void lifecycle::begin_stop(action how, std::uint64_t now_ms) {
  // A guest that stands still cannot hear the power button.
  const bool stands = condition_ == condition::paused || condition_ == condition::stalled;
  if (how == action::power_down && stands) act(action::resume);
  act(how);
  killed_ = how == action::kill;
  overdue_ = false;
  stop_by_ms_ = now_ms + (killed_ ? limits_.kill_again_ms : stop_timeout_ms());
  deadline_ = killed_ ? stop_by_ms_ : std::min(stop_by_ms_, now_ms + limits_.press_every_ms);
  enter(condition::stopping);
  why_ = killed_ ? pb::Why{} : make_reason(pb::Why::ASKED_TO_STOP, {stop_timeout_ms()});
}

bool lifecycle::step_stopping(std::uint64_t now_ms) {
  const bool hurry = !killed_ && (desired_->force || wants_end());
  if (!hurry && now_ms < *deadline_) return false;
  if (!hurry && !killed_ && now_ms < stop_by_ms_) {
    act(action::ask_again);
    deadline_ = std::min(stop_by_ms_, now_ms + limits_.press_every_ms);
    return false;
  }
  overdue_ = overdue_ || (!killed_ && !hurry);
  if (killed_) why_ = make_reason(pb::Why::DOES_NOT_DIE);
  killed_ = true;
  act(action::kill);
  deadline_ = now_ms + limits_.kill_again_ms;
  return true;
}

}  // namespace blixard::vm
