// Runs the iproute2 and nftables tools: passes commands on standard input and collects error
// output.
#pragma once

#include <chrono>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <utility>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/base/os/process.hpp"

namespace blixard::network {

using outcome = program_result;

/// Returns the error for a feature that this host does not support.
[[nodiscard]] inline tl::unexpected<error> unsupported(std::string why) {
  return tl::unexpected(make_error(errc::unsupported, std::move(why)));
}

[[nodiscard]] inline std::string find_tool(std::string_view name) { return find_program(name); }

/// Runs a tool with `input` on standard input. The timeout grows with the size of the input.
[[nodiscard]] inline outcome run_tool(const std::vector<std::string>& argv,
                                      const std::string& input = {}) {
  constexpr std::size_t bytes_a_second = 50'000;  // assumes a heavily loaded host
  return run_program(
      argv, {.input = input,
             .limit = std::chrono::seconds{10 + static_cast<long>(input.size() / bytes_a_second)}});
}

/// Formats a tool's failure for the log. The output is truncated, because the tools echo input
/// lines, which may be long.
[[nodiscard]] inline std::string describe_tool_failure(std::string_view name,
                                                       const outcome& failed) {
  constexpr std::size_t max_bytes = 1000;
  const bool has_output = failed.signal == 0 && !failed.output.empty();
  return std::string{name} + ": " +
         (has_output ? failed.output.substr(0, max_bytes) : failed.reason());
}

}  // namespace blixard::network
