#include "runtime/state/core/network_status.hpp"

#include <array>
#include <string_view>

namespace blixard::state {
namespace {

using node = pb::Node;

struct reach_name {
  std::string_view text;
  node_reach means;
};
constexpr std::array reach_names{reach_name{"routed", {node::REACH_ALL, true}},
                                 reach_name{"routed (IPv4)", {node::REACH_ALL, false}},
                                 reach_name{"local", {node::REACH_HERE, true}},
                                 reach_name{"local (IPv4)", {node::REACH_HERE, false}},
                                 reach_name{"restricted", {node::REACH_NONE, false}}};

/// Separates the reason from the problems in network_reason.
constexpr std::string_view problems_separator = "; but ";

}  // namespace

node_reach reach_of(const pb::Node& n) {
  if (n.reach() != node::REACH_UNSAID) return {n.reach(), n.has_ipv6()};
  for (const auto& w : reach_names)
    if (w.text == n.network()) return w.means;
  return {};
}

void set_reach(pb::Node& n, node_reach reach) {
  n.set_reach(reach.who);
  n.set_has_ipv6(reach.has_ipv6);
  for (const auto& w : reach_names)
    if (w.means == reach) n.set_network(std::string{w.text});
}

std::vector<std::string> problems_of(const pb::Node& n) {
  if (!n.troubles().empty()) return {n.troubles().begin(), n.troubles().end()};
  const auto at = n.network_reason().find(problems_separator);
  if (at == std::string::npos) return {};
  return {n.network_reason().substr(at + problems_separator.size())};
}

void set_network_problems(pb::Node& n, const std::string& reason,
                          const std::vector<std::string>& problems, std::uint32_t level) {
  n.set_network_reason(reason);
  n.mutable_troubles()->Assign(problems.begin(), problems.end());
  if (level >= 2) return;
  append_problems_to_reason(n);
  n.clear_troubles();
}

void append_problems_to_reason(pb::Node& shown) {
  if (shown.troubles().empty()) return;
  *shown.mutable_network_reason() += std::string{problems_separator} + joined(problems_of(shown));
}

std::string joined(const std::vector<std::string>& sentences) {
  std::string out;
  for (const auto& one : sentences) out += (out.empty() ? "" : "; ") + one;
  return out;
}

}  // namespace blixard::state
