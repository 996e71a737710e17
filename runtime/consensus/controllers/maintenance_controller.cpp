#include "runtime/consensus/controllers/maintenance_controller.hpp"

#include <utility>

#include "runtime/consensus/controllers/stamped.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/rules/cluster/maintenance.hpp"

namespace blixard::consensus {

slice maintenance_controller::due(const state::machine& m, const state::node_observer& observer,
                                  std::int64_t unix_ms, std::uint64_t now_ns) {
  const auto* running = state::running_maintenance(m.contents());
  if (running == nullptr || now_ns < next_ns_) return {};
  next_ns_ = now_ns + check_interval_ns;
  if (std::exchange(step_index_, running->step_index()) != step_index_) step_began_ns_ = now_ns;
  pb::Command c;
  auto& update = *c.mutable_maintenance_update();
  update = state::check_step(m.contents(), *running, observer);
  if (update.waits().empty()) return stamped(std::move(c), unix_ms);
  const std::uint64_t limit_seconds = running->step_timeout_seconds();
  if ((now_ns - step_began_ns_) / 1'000'000'000 >= limit_seconds)
    *update.mutable_failure() = state::because(
        state::make_reason(pb::Why::STEP_TIMED_OUT, {limit_seconds}), update.waits(0));
  else if (state::is_same(update.waits(), running->waits()))
    return {};
  return stamped(std::move(c), unix_ms);
}

}  // namespace blixard::consensus
