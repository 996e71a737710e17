#include "runtime/state/core/network_status.hpp"

#include <array>
#include <string_view>

namespace blixard::state {
namespace {

using node = pb::Node;

struct word {
  std::string_view text;
  node_reach means;
};
constexpr std::array words{
    word{"routed", {node::REACH_ALL, true}}, word{"routed (IPv4)", {node::REACH_ALL, false}},
    word{"local", {node::REACH_HERE, true}}, word{"local (IPv4)", {node::REACH_HERE, false}},
    word{"restricted", {node::REACH_NONE, false}}};

/// Separates the reason from the problems in network_reason.
constexpr std::string_view in_the_way = "; but ";

}  // namespace

node_reach reach_of(const pb::Node& n) {
  if (n.reach() != node::REACH_UNSAID) return {n.reach(), n.has_ipv6()};
  for (const auto& w : words)
    if (w.text == n.network()) return w.means;
  return {};
}

void set_reach(pb::Node& n, node_reach reach) {
  n.set_reach(reach.who);
  n.set_has_ipv6(reach.has_ipv6);
  for (const auto& w : words)
    if (w.means == reach) n.set_network(std::string{w.text});
}

std::vector<std::string> problems_of(const pb::Node& n) {
  if (!n.troubles().empty()) return {n.troubles().begin(), n.troubles().end()};
  const auto at = n.network_reason().find(in_the_way);
  if (at == std::string::npos) return {};
  return {n.network_reason().substr(at + in_the_way.size())};
}

void set_troubles(pb::Node& n, const std::string& reason, const std::vector<std::string>& problems,
                  std::uint32_t level) {
  n.set_network_reason(reason);
  n.mutable_troubles()->Assign(problems.begin(), problems.end());
  if (level >= 2) return;
  name_problems(n);
  n.clear_troubles();
}

void name_problems(pb::Node& shown) {
  if (shown.troubles().empty()) return;
  *shown.mutable_network_reason() += std::string{in_the_way} + joined(problems_of(shown));
}

std::string joined(const std::vector<std::string>& sentences) {
  std::string out;
  for (const auto& one : sentences) out += (out.empty() ? "" : "; ") + one;
  return out;
}

}  // namespace blixard::state
