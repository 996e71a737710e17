// The list of all nouns of the command line.
#include <algorithm>

#include "runtime/cli/core/resource.hpp"

namespace blixard::repl {

const noun& vm_noun();
const noun& guest_noun();
const noun& screen_noun();
const noun& disk_noun();
const noun& trash_noun();
const noun& network_noun();
const noun& rule_noun();
const noun& node_noun();
const noun& cluster_noun();
const noun& event_noun();
const noun& kv_noun();
const noun& quota_noun();
const noun& access_noun();
const noun& token_noun();
const noun& image_noun();
const noun& snapshot_noun();
const noun& backup_noun();
const noun& backup_store_noun();
const noun& task_noun();
const noun& policy_noun();
const noun& tool_noun();

const std::vector<const noun*>& nouns() {
  static const std::vector<const noun*> all{
      &vm_noun(),       &screen_noun(), &guest_noun(),        &disk_noun(),    &image_noun(),
      &snapshot_noun(), &backup_noun(), &backup_store_noun(), &policy_noun(),  &trash_noun(),
      &network_noun(),  &rule_noun(),   &node_noun(),         &cluster_noun(), &event_noun(),
      &task_noun(),     &kv_noun(),     &quota_noun(),        &access_noun(),  &token_noun(),
      &tool_noun()};
  return all;
}

std::span<const command_spec> command_table() {
  static const std::vector<command_spec> table = [] {
    std::vector<command_spec> out;
    for (const auto* n : nouns()) out.insert(out.end(), n->commands.begin(), n->commands.end());
    return out;
  }();
  return table;
}

const view* view_of(int result, const invocation* inv) {
  const view* found = nullptr;
  for (const auto* n : nouns()) {
    const auto is_own = [&](const command_spec& c) {
      return inv != nullptr && c.group == inv->spec->group && c.verb == inv->spec->verb;
    };
    const auto it = std::ranges::find(n->views, result, &view::result);
    if (it == n->views.end()) continue;
    if (std::ranges::any_of(n->commands, is_own)) return &*it;
    if (found == nullptr) found = &*it;
  }
  return found;
}

}  // namespace blixard::repl
