#include "runtime/describe/health.hpp"

#include <cstdint>

#include "runtime/base/text/units.hpp"

namespace blixard::describe {

std::string health_sentence(const pb::Why& why, const std::string& cause) {
  const auto n = [&](int i) -> std::uint64_t { return i < why.n_size() ? why.n(i) : 0; };
  const auto within = [&](int i) { return " within " + std::to_string(n(i) / 1000) + " s"; };
  const auto port = "port " + std::to_string(n(0));
  const auto and_why = cause.empty() ? cause : ": " + cause;
  switch (why.code()) {
    case pb::Why::INTERRUPTED:
      return "was down for " + format_duration_ms((n(1) + 999) / 1000 * 1000) + " from " +
             format_utc(static_cast<std::int64_t>(n(0))) + and_why;
    case pb::Why::WAS_FROZEN:
      return "it was frozen, because its node was stopped or had no majority";
    case pb::Why::WELL:
      return "is healthy";
    case pb::Why::UNWELL:
      return (n(0) == 1 ? "unhealthy after a failed check"
                        : "unhealthy after " + std::to_string(n(0)) + " failed checks") +
             and_why;
    case pb::Why::NEVER_WELL:
      return "not healthy" + within(0) + " of starting" + and_why;
    case pb::Why::PORT_REFUSES:
      return port + " refuses the connection";
    case pb::Why::PORT_SILENT:
      return port + " does not respond" + (n(1) == 0 ? "" : within(1));
    case pb::Why::HTTP_STATUS:
      return port + (n(1) == 0 ? " does not respond with HTTP"
                               : " responds with status " + std::to_string(n(1)));
    case pb::Why::NO_AGENT:
      return "no guest agent is running; install it in the guest: " +
             std::string{agent_install_command};
    case pb::Why::AGENT_SILENT:
      return "the guest agent does not respond" + within(0);
    case pb::Why::AGENT_REFUSES:
      return "the guest agent failed: " + why.said();
    case pb::Why::CHECK_EXITED:
      return "the check exited with code " + std::to_string(n(0));
    case pb::Why::CHECK_TOO_SLOW:
      return "the check did not finish" + within(0);
    case pb::Why::NO_WAY_TO_PORT:
      return "not checked: its node cannot reach " + port + " of the guest; " +
             (n(1) == 0 ? "use --health agent or exec:CMD"
                        : "forward it with --port HOST:" + std::to_string(n(0)));
    case pb::Why::NO_GUEST:
      return "not checked: it runs as a process, not as a virtual machine";
    default:
      return {};
  }
}

}  // namespace blixard::describe
