// The HTTP server on a node's metrics address. It serves /metrics and /metrics/vms (Prometheus
// text), /livez (the process is responsive) and /readyz (200, or 503 with the reasons).
//
// It runs one thread with a poll loop, and supports only GET and HEAD. The number of connections,
// the request size, the time to send a request or read a response, and the idle time are all
// limited. It never waits for an actor.
#pragma once

#include <chrono>
#include <cstddef>
#include <functional>
#include <memory>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"

namespace blixard::metrics {

/// The reasons why the node cannot serve, as short lower-case phrases for people and scripts. The
/// node is ready if there are none.
struct readiness {
  std::vector<std::string> reasons;
};

struct exposer_limits {
  std::size_t connections_max = 64;          // at the limit, the oldest idle connection is closed
  std::size_t request_max_bytes = 8 * 1024;  // request line and headers; 431 if exceeded
  std::chrono::milliseconds request_timeout = std::chrono::seconds(5);  // to receive a request
  std::chrono::milliseconds answer_timeout = std::chrono::seconds(10);  // to send the response
  std::chrono::milliseconds idle_timeout = std::chrono::minutes(1);     // between two requests
  std::chrono::milliseconds drain_timeout =
      std::chrono::seconds(1);  // to close after the last response
};

/// The callbacks that supply the content. They run on the exposer's thread and must not block.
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

class exposer {
 public:
  /// Listens on "HOST:PORT", such as "[::1]:0" (port 0 for any free port), and starts the thread.
  /// Fails with invalid_argument (malformed address), unavailable (in use or not local) or internal
  /// (out of descriptors).
  [[nodiscard]] static tl::expected<std::unique_ptr<exposer>, error> start(
      const std::string& address, exposer_sources sources, exposer_limits limits = {});
  /// Stops listening, closes every connection and joins the thread.
  ~exposer();
  exposer(const exposer&) = delete;
  exposer& operator=(const exposer&) = delete;

  /// Returns the listen address with the actual port, such as "127.0.0.1:9464".
  [[nodiscard]] const std::string& address() const noexcept;

 private:
  class server;
  explicit exposer(std::unique_ptr<server> s) noexcept;
  std::unique_ptr<server> server_;
};

}  // namespace blixard::metrics
