// Binds the counters that the node's components maintain to the metrics that expose them.
#pragma once

#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "metrics/registry.hpp"
#include "runtime/base/config/config.hpp"
#include "runtime/net/routing/buffer_pool.hpp"
#include "runtime/net/transport/transport.hpp"
#include "runtime/stats/recorder.hpp"

namespace blixard::state {
struct backup_view;
}

namespace blixard::apps {

/// Destroying the vector removes the bindings. Destroy it before the transport and the pool.
[[nodiscard]] std::vector<metrics::registry::binding> bind_io(
    metrics::registry& r, const net::transport& io, const routing::buffer_pool& pool,
    const routing::inbound_budget& inbound);

/// Binds the size and free space of the data directory's file system.
[[nodiscard]] std::vector<metrics::registry::binding> bind_disk(metrics::registry& r,
                                                                const std::string& data_dir);

/// Returns the text of /metrics/vms, or the reason why it is not served. The metrics endpoint has
/// no authentication. So unless vm-metrics is "on", VMs are shown only if its clients could also
/// run `vm list` without credentials. `backups` may be null.
[[nodiscard]] tl::expected<std::string, std::string> vm_page(const node_config& config,
                                                             const stats::recorder& recorder,
                                                             const state::backup_view* backups);

}  // namespace blixard::apps
