#include "runtime/network/services/resolv_conf.hpp"

#include <algorithm>
#include <charconv>
#include <sstream>

namespace blixard::network {
namespace {

constexpr std::size_t servers_max = 3;  // the host's resolver ignores any further servers
constexpr int timeout_max_seconds = 30;
constexpr int rounds_max = 5;

/// Parses an option such as "timeout:3". Leaves `to` unchanged if the option does not match.
void read_number(std::string_view option, std::string_view name, int maximum, int& to) {
  if (!option.starts_with(name)) return;
  const auto digits = option.substr(name.size());
  int number = 0;
  const auto [end, failed] = std::from_chars(digits.data(), digits.data() + digits.size(), number);
  if (failed == std::errc{} && end == digits.data() + digits.size())
    to = std::clamp(number, 1, maximum);
}

}  // namespace

name_servers read_resolv_conf(std::string_view text) {
  name_servers out;
  auto seconds = static_cast<int>(out.timeout.count());
  std::istringstream lines{std::string{text}};
  for (std::string line; std::getline(lines, line);) {
    // A keyword must start its line. Comment lines start with "#" or ";" and match no keyword.
    std::istringstream words{line};
    std::string key, value;
    if (line.empty() || line[0] == ' ' || line[0] == '\t' || !(words >> key)) continue;
    if (key == "nameserver" && words >> value && out.at.size() < servers_max)
      out.at.push_back(value);
    if (key != "options") continue;
    while (words >> value) {
      read_number(value, "timeout:", timeout_max_seconds, seconds);
      read_number(value, "attempts:", rounds_max, out.rounds);
      out.rotates = out.rotates || value == "rotate";
      out.by_tcp = out.by_tcp || value == "use-vc";
    }
  }
  out.timeout = std::chrono::seconds{seconds};
  if (out.at.empty()) out.at.emplace_back("127.0.0.1");
  return out;
}

}  // namespace blixard::network
