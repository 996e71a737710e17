// The node's HTTP server (runtime/api): what it is told of the node, and its certificate.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "apps/node/node_tls.hpp"
#include "metrics/registry.hpp"
#include "runtime/api/server.hpp"
#include "runtime/base/config/config.hpp"

namespace blixard::apps {

using http_ptr = std::unique_ptr<api::server>;

/// Listens. Null: it is off, or the usual address is taken, which is worth a warning only.
[[nodiscard]] start_result<http_ptr> open_http(const node_config& config, const tls_ptr& tls,
                                               std::function<node_id()> leader, net::loop& of_io,
                                               net::transport& io);
/// What keeps a node with these settings from starting, but for a port that is taken.
[[nodiscard]] start_result<void> check_http(const node_config& config);

/// "https://127.0.0.1:7080"; empty without a server.
[[nodiscard]] std::string url_of(const api::server* server, const node_config& config);
[[nodiscard]] std::vector<metrics::registry::binding> bind_http(metrics::registry& registry,
                                                                const api::server* server);

}  // namespace blixard::apps
