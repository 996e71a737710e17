// Numbers that parts of the node keep themselves, bound to the metrics that show them.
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

/// The bindings end when the vector is destroyed: before the transport and the pool.
[[nodiscard]] std::vector<metrics::registry::binding> bind_io(
    metrics::registry& r, const net::transport& io, const routing::buffer_pool& pool,
    const routing::inbound_budget& inbound);

/// What the data directory's file system has.
[[nodiscard]] std::vector<metrics::registry::binding> bind_disk(metrics::registry& r,
                                                                const std::string& data_dir);

/// The text of /metrics/vms, or why it is not shown. That address asks nobody for a name. So unless
/// the node was told to, it shows VMs only to those who could have `vm list` without one.
/// `of_backups` may be null.
[[nodiscard]] tl::expected<std::string, std::string> vm_page(const node_config& config,
                                                             const stats::recorder& recorder,
                                                             const state::backup_view* of_backups);

}  // namespace blixard::apps
