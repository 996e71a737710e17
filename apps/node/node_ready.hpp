// When a node is ready: when the next `vm create` finds it.
//
// That takes a leader, a registration with it and a lease, some tenths of a second after everything
// listens. The `ready` line waits for them, but not for what may never come: a member that is
// started before the others has no leader, one with a damaged log is repaired first, one with a new
// disk may have gigabytes to get. They say `ready` all the same, and /readyz says what is missing.
#pragma once

#include <functional>

#include "actors/links.hpp"
#include "metrics/exposer.hpp"
#include "runtime/base/config/config.hpp"
#include "runtime/base/os/stop_signals.hpp"

namespace blixard::apps {

/// What /readyz says. Any thread.
[[nodiscard]] metrics::readiness readiness_of(const actors::shared_info& info,
                                              const node_config& config);

/// Returns when the node can take VMs, when it is no use to wait for that, or when it is told to
/// stop. `hurry` is called now and then: what would be done with the next tick may be done at once.
void wait_until_ready(const actors::shared_info& info, const stop_signals& signals,
                      const std::function<void()>& hurry);

}  // namespace blixard::apps
