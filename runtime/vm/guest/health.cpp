#include "runtime/vm/guest/health.hpp"

#include <algorithm>
#include <utility>

#include "messages/domain/vm_defaults.hpp"
#include "runtime/describe/reasons.hpp"

namespace blixard::vm {

health_rules rules_of(pb::HealthCheck check) {
  constexpr std::uint64_t ms_per_s = 1000;
  fill_health_defaults(check);
  return {.interval_ms = check.interval_seconds() * ms_per_s,
          .timeout_ms = check.timeout_seconds() * ms_per_s,
          .threshold = check.threshold(),
          .boot_ms = check.boot_seconds() * ms_per_s};
}

health_tracker::health_tracker(health_rules rules, pb::Health first, std::uint64_t now_ms)
    : rules_(rules), health_(first), since_ms_(now_ms), last_ms_(now_ms) {}

std::uint64_t health_tracker::wait_ms() const noexcept {
  if (!has_result_) return 0;
  const bool is_awaited = health_ == pb::HEALTH_STARTING || health_ == pb::HEALTH_UNKNOWN;
  return is_awaited ? starting_every_ms : rules_.interval_ms;
}

void health_tracker::set_health(pb::Health health, pb::Why why, std::uint64_t now_ms) {
  if (health == pb::HEALTH_UNWELL) {
    was_healthy_ms_ = health_ == pb::HEALTH_WELL ? now_ms - since_ms_ : 0;
    if (was_healthy_ms_ >= pause_max_ms) recovery_delay_ms_ = 0;
    recovery_delay_ms_ =
        std::min(std::max(2 * recovery_delay_ms_, rules_.interval_ms), pause_max_ms);
  }
  health_ = health;
  why_ = std::move(why);
  since_ms_ = now_ms;
  contrary_results_ = 0;
  booted_ms_ = 0;
}

void health_tracker::inconclusive(std::uint64_t now_ms) {
  last_ms_ = now_ms;
  has_result_ = true;
}

void health_tracker::passed(std::uint64_t now_ms) {
  inconclusive(now_ms);
  if (health_ == pb::HEALTH_WELL) {
    contrary_results_ = 0;
    return;
  }
  const bool is_recovering = health_ == pb::HEALTH_UNWELL;
  if (!is_recovering ||
      (++contrary_results_ >= rules_.threshold && now_ms - since_ms_ >= recovery_delay_ms_))
    set_health(pb::HEALTH_WELL, {}, now_ms);
}

void health_tracker::failed(const pb::Why& cause, std::uint64_t now_ms) {
  const auto took_ms = now_ms - last_ms_;
  inconclusive(now_ms);
  if (ignore_failure_) return;
  if (health_ == pb::HEALTH_UNWELL)
    contrary_results_ = 0;
  else if (health_ != pb::HEALTH_WELL)
    on_failure_while_starting(cause, took_ms, now_ms);
  else if (++contrary_results_ >= rules_.threshold)
    set_health(
        pb::HEALTH_UNWELL,
        describe::because(describe::make_reason(pb::Why::UNWELL, {contrary_results_}), cause),
        now_ms);
}

void health_tracker::on_failure_while_starting(const pb::Why& cause, std::uint64_t took_ms,
                                               std::uint64_t now_ms) {
  if (health_ != pb::HEALTH_STARTING) return set_health(pb::HEALTH_STARTING, cause, now_ms);
  booted_ms_ += took_ms;
  if (booted_ms_ >= rules_.boot_ms)
    set_health(
        pb::HEALTH_UNWELL,
        describe::because(describe::make_reason(pb::Why::NEVER_WELL, {rules_.boot_ms}), cause),
        now_ms);
  else if (booted_ms_ >= report_cause_after_ms && why_.code() == pb::Why::NOTHING)
    why_ = cause;
}

void health_tracker::cannot_check(const pb::Why& why, std::uint64_t now_ms) {
  inconclusive(now_ms);
  set_health(pb::HEALTH_UNCHECKED, why, now_ms);
}

void health_tracker::paused(std::uint64_t now_ms) noexcept {
  ignore_failure_ = true;
  last_ms_ = now_ms;
  if (health_ == pb::HEALTH_WELL) contrary_results_ = 0;
}

void health_tracker::on_reboot(std::uint64_t now_ms) {
  if (health_ != pb::HEALTH_WELL) return;
  set_health(pb::HEALTH_STARTING, {}, now_ms);
  last_ms_ = now_ms;
}

}  // namespace blixard::vm
