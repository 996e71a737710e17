// Node readiness. A node is ready when the next `vm create` can be placed on it.
//
// That requires a leader, a registration and a lease, which take a few tenths of a second after the
// node starts listening. The `ready` line waits for them, unless the wait could be unbounded: a
// node that starts before the others has no leader, a damaged log must be repaired first, and a
// node with a new disk may have gigabytes to receive. Such a node prints `ready` anyway, and
// /readyz reports what is missing.
#pragma once

#include <functional>

#include "actors/links.hpp"
#include "metrics/exposer.hpp"
#include "runtime/base/config/config.hpp"
#include "runtime/base/os/stop_signals.hpp"

namespace blixard::apps {

/// Returns the result for /readyz. May be called from any thread.
[[nodiscard]] metrics::readiness readiness_of(const actors::shared_info& info,
                                              const node_config& config);

/// Returns when the node can run VMs, when further waiting is pointless, or when the node is asked
/// to stop. `send_ticks` is called periodically to trigger work that would otherwise wait for the
/// next tick.
void wait_until_ready(const actors::shared_info& info, const stop_signals& signals,
                      const std::function<void()>& send_ticks);

}  // namespace blixard::apps
