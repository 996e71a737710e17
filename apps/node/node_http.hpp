// Sets up the HTTP server (runtime/api) for the node's API and for its metrics address.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "apps/node/node_tls.hpp"
#include "metrics/exposer.hpp"
#include "metrics/registry.hpp"
#include "runtime/api/server.hpp"
#include "runtime/base/config/config.hpp"

namespace blixard::apps {

using http_ptr = std::unique_ptr<api::server>;

/// Starts listening. Returns null if HTTP is off, or if the default address is in use, which only
/// causes a warning.
[[nodiscard]] start_result<http_ptr> open_http(const node_config& config, const tls_ptr& tls,
                                               std::function<node_id()> leader, net::loop& io_loop,
                                               net::transport& io);
/// Validates the HTTP settings. Does not check whether the port is free.
[[nodiscard]] start_result<void> check_http(const node_config& config);

/// Returns the metrics address, with its host name resolved.
[[nodiscard]] start_result<net::address> metrics_address(const node_config& config);
/// Listens on the metrics address and answers at once, whether or not `io_loop` runs.
[[nodiscard]] start_result<http_ptr> serve_metrics(const node_config& config,
                                                   metrics::exposer_sources sources,
                                                   net::loop& io_loop, net::transport& io);

/// Returns a URL such as "https://127.0.0.1:7080", or an empty string if there is no server.
[[nodiscard]] std::string url_of(const api::server* server, const node_config& config);
[[nodiscard]] std::vector<metrics::registry::binding> bind_http(metrics::registry& registry,
                                                                const api::server* server);

}  // namespace blixard::apps
