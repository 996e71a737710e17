// The programs of iproute2 and nftables, as a node uses them: a list of lines in, complaints out.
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

/// The error for something that this host cannot do.
[[nodiscard]] inline tl::unexpected<error> unsupported(std::string why) {
  return tl::unexpected(make_error(errc::unsupported, std::move(why)));
}

[[nodiscard]] inline std::string find_tool(std::string_view name) { return find_program(name); }

/// With `input` as its standard input. Who has more to read has more time.
[[nodiscard]] inline outcome run_tool(const std::vector<std::string>& argv,
                                      const std::string& input = {}) {
  constexpr std::size_t bytes_a_second = 50'000;  // of a host that has much else to do
  return run_program(
      argv, {.input = input,
             .limit = std::chrono::seconds{10 + static_cast<long>(input.size() / bytes_a_second)}});
}

/// For the log, where it has failed: the tools repeat lines of theirs, which may be long.
[[nodiscard]] inline std::string error_report_of(std::string_view name, const outcome& failed) {
  constexpr std::size_t max_bytes = 1000;
  const bool has_words = failed.signal == 0 && !failed.output.empty();
  return std::string{name} + ": " +
         (has_words ? failed.output.substr(0, max_bytes) : failed.reason());
}

}  // namespace blixard::network
