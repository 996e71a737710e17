// Turns the recorded faults of links (links.hpp) into problems (problems.hpp).
#include <array>
#include <string>

#include "messages/domain/link_faults.hpp"
#include "runtime/state/rules/cluster/links.hpp"
#include "runtime/state/rules/cluster/problem_search.hpp"

namespace blixard::state {

bool problem_search::has_link_fault(const pb::Node& node) const {
  return std::ranges::any_of(link_faults_, [id = node_id{node.id()}](const auto& one) {
    return !one.second.has_detour && (one.first == id || one.second.peer == id);
  });
}

/// If most hosts have a bad link to one network, that is one problem.
void problem_search::check_links(std::size_t members) {
  std::array<std::set<node_id>, 2> hosts;
  for (const auto& [node, f] : link_faults_)
    if (!f.peer) hosts[f.is_second ? 1 : 0].insert(node);
  for (const auto& [node, f] : link_faults_) {
    const auto& [what, check] = wording_of(f.verdict);
    const std::string which = f.is_second ? "second " : f.has_detour ? "first " : "";
    const std::string key = f.is_second ? "second-link" : "link";
    const auto says = [&, what = what, check = check,
                       has_detour = f.has_detour](const std::string& noun) {
      return wording{
          "the " + which + noun + " " + what + (has_detour ? "; the other network works" : ""),
          std::string{"check "} + check + "; `cluster network` shows all paths"};
    };
    const auto name = names_(node.value());
    if (f.peer)
      add(alert_kinds::path_bad, key + "/" + to_string(node) + "/" + to_string(f.peer), {},
          says("path between node " + name + " and node " + names_(f.peer.value())));
    else if (hosts[f.is_second ? 1 : 0].size() > std::max<std::size_t>(members / 2, 2))
      add(alert_kinds::path_bad, key + "/all", {}, says("network between the nodes"));
    else
      add(alert_kinds::link_bad, "node/" + to_string(node) + "/" + key, {.node = node.value()},
          says("link of node " + name));
  }
}

}  // namespace blixard::state
