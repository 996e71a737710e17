// Runs the iproute2 and nftables tools: passes commands on standard input and collects error
// output.
#pragma once

#include <chrono>
#include <nlohmann/json.hpp>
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

/// Returns the value at a JSON pointer in a tool's output, or T{} if there is no value of that
/// type.
template <class T>
[[nodiscard]] T value_at(const nlohmann::json& output, const char* pointer) {
  try {
    const nlohmann::json::json_pointer at{pointer};
    return output.contains(at) ? output.at(at).get<T>() : T{};
  } catch (const nlohmann::json::exception&) {
    return {};
  }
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
