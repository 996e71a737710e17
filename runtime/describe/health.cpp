#include "runtime/describe/health.hpp"

#include <cstdint>

namespace blixard::describe {

std::string of_health(const pb::Why& why, const std::string& cause) {
  const auto n = [&](int i) -> std::uint64_t { return i < why.n_size() ? why.n(i) : 0; };
  const auto within = [&](int i) { return " within " + std::to_string(n(i) / 1000) + " s"; };
  const auto port = "port " + std::to_string(n(0));
  const auto and_why = cause.empty() ? cause : ": " + cause;
  switch (why.code()) {
    case pb::Why::WELL:
      return "is well";
    case pb::Why::UNWELL:
      return (n(0) == 1 ? "unwell after a failed check"
                        : "unwell after " + std::to_string(n(0)) + " failed checks") +
             and_why;
    case pb::Why::NEVER_WELL:
      return "not well" + within(0) + " of its start" + and_why;
    case pb::Why::PORT_REFUSES:
      return port + " refuses the connection";
    case pb::Why::PORT_SILENT:
      return port + " does not answer" + (n(1) == 0 ? "" : within(1));
    case pb::Why::HTTP_STATUS:
      return port + (n(1) == 0 ? " does not answer with HTTP"
                               : " answers with status " + std::to_string(n(1)));
    case pb::Why::NO_AGENT:
      return "no agent runs in the guest; install one there: " + std::string{installs_agent};
    case pb::Why::AGENT_SILENT:
      return "the guest's agent does not answer" + within(0);
    case pb::Why::AGENT_REFUSES:
      return "the guest's agent failed: " + why.said();
    case pb::Why::CHECK_EXITED:
      return "the check exited with code " + std::to_string(n(0));
    case pb::Why::CHECK_TOO_SLOW:
      return "the check did not end" + within(0);
    case pb::Why::NO_WAY_TO_PORT:
      return "not checked: its node cannot reach " + port + " of the guest; " +
             (n(1) == 0 ? "use --health agent or exec:CMD"
                        : "forward it with --port HOST:" + std::to_string(n(0)));
    case pb::Why::NO_GUEST:
      return "not checked: a process stands in for the virtual machine";
    default:
      return {};
  }
}

}  // namespace blixard::describe
