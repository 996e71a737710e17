#include "runtime/vm/hooks/clock_hook.hpp"

#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/host_clock.hpp"

namespace blixard::vm {

void clock_hook::mark_behind() noexcept {
  attempts_left_ = attempts_max;
  next_attempt_ms_ = 0;
  ++pauses_;
}

void clock_hook::on_guard_state(const guard_state& before) {
  // A clone's clock is set when its identity is renewed.
  if (vm_.plan.warm.is_held && !(vm_.wanted && vm_.wanted->warm().itself())) return;
  if (before.frozen || before.memory.status == memory_state::step::complete ||
      before.memory.status == memory_state::step::flowing)
    mark_behind();
}

void clock_hook::reconcile() {
  const auto status = vm_.lifecycle_state.now();
  if (status == condition::paused || status == condition::stalled) mark_behind();
  if (attempts_left_ == 0 || vm_.now_ms < next_attempt_ms_ || vm_.state.halted ||
      !agent_.guest_runs() || !qemu_.is_ready())
    return;
  --attempts_left_;
  next_attempt_ms_ = vm_.now_ms + timeout_ms;
  const auto ns = in_cluster_time(host_time_ms()) * 1'000'000;
  agent_.submit({.command = "guest-set-time",
                 .arguments = R"({"time": )" + std::to_string(ns) + "}",
                 .within_ms = timeout_ms},
                [this, pauses = pauses_](const agent_response& response) {
                  const bool was_missed = !response && (response.error().code == errc::timeout ||
                                                        response.error().code == errc::unavailable);
                  if (pauses == pauses_ && !was_missed) attempts_left_ = 0;
                });
}

std::optional<std::uint64_t> clock_hook::deadline() const {
  return attempts_left_ > 0 && next_attempt_ms_ > vm_.now_ms ? std::optional{next_attempt_ms_}
                                                             : std::nullopt;
}

}  // namespace blixard::vm
