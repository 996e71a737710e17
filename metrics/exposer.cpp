#include "metrics/exposer.hpp"

#include <exception>
#include <nlohmann/json.hpp>
#include <utility>

namespace blixard::metrics {
namespace {

/// Returns the response for /livez or /readyz: 200 or 503, with the reasons.
http_answer health_response(const char* what, const std::function<readiness()>& source) {
  const auto state = source ? source() : readiness{};
  http_answer out;
  out.status = state.reasons.empty() ? 200 : 503;
  out.content_type = "application/json";
  const nlohmann::ordered_json body{{what, state.reasons.empty()}, {"reasons", state.reasons}};
  out.body = body.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace) + "\n";
  return out;
}

}  // namespace

http_answer handle_request(const http_request& request, const exposer_sources& sources) try {
  if (request.has_body()) return {.status = 413, .body = {}};
  if (request.method != "GET" && request.method != "HEAD")
    return {.status = 405,
            .headers = "Allow: GET, HEAD\r\n",
            .body = "only GET and HEAD are supported\n"};
  constexpr std::string_view samples = "text/plain; version=0.0.4; charset=utf-8";
  if (request.path == "/metrics") return {.content_type = samples, .body = sources.metrics()};
  if (request.path == "/metrics/vms" && sources.vms) {
    auto page = sources.vms();
    if (!page) return {.status = 403, .body = page.error() + "\n"};
    return {.content_type = samples, .body = std::move(*page)};
  }
  if (request.path == "/livez") return health_response("live", sources.live);
  if (request.path == "/readyz") return health_response("ready", sources.ready);
  return {
      .status = 404,
      .body = "not found; the available paths are /metrics, /metrics/vms, /livez and /readyz\n"};
} catch (const std::exception& failure) {
  return {.status = 500, .body = std::string(failure.what()) + "\n"};
}

}  // namespace blixard::metrics
