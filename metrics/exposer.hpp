// The pages on a node's metrics address: /metrics and /metrics/vms (Prometheus text), /livez (the
// process is responsive) and /readyz (200, or 503 with the reasons).
//
// An instance of the HTTP server in runtime/api serves them. Only GET and HEAD are supported, and
// no page waits for an actor.
#pragma once

#include <functional>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/http.hpp"

namespace blixard::metrics {

/// The reasons why the node cannot serve, as short lower-case phrases for people and scripts. The
/// node is ready if there are none.
struct readiness {
  std::vector<std::string> reasons;
};

/// The callbacks that supply the content. They run on the server's thread and must not block.
struct exposer_sources {
  /// Returns the reasons why the process counts as hung; never depends on a quorum. If unset, the
  /// process is live as long as this thread responds.
  std::function<readiness()> live;
  std::function<std::string()> metrics;  // Prometheus text, from registry::text
  std::function<readiness()> ready;
  /// Returns the text of /metrics/vms, or a message that explains why it is disabled. If unset, the
  /// path does not exist.
  std::function<tl::expected<std::string, std::string>()> vms = {};
};

/// Returns the response to a request. If a source throws, the status is 500.
[[nodiscard]] http_answer handle_request(const http_request& request,
                                         const exposer_sources& sources);

}  // namespace blixard::metrics
