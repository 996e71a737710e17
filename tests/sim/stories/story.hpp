// The events of which stories consist, and the rule that is checked after each.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "tests/sim/stories/world.hpp"

namespace blixard::sim::stories {

struct event {
  std::string name;
  /// A fault or a guest's write, which may destroy data. If it is not set, `name` is a command.
  std::function<void(world&)> happen = {};
};

/// Returns what can happen next.
[[nodiscard]] std::vector<event> events_in(const world& w);

/// Lets the event happen and the cluster react, and checks the rule (rule.cpp). Returns false if a
/// command was refused.
bool play(world& w, const event& e);

/// Has the user verify the disks and follow the advice, which must end with a running VM. Hosts
/// that are down return when they are asked for if `hosts_return` is set, and otherwise afterwards.
void end_story(world& w, bool hosts_return);

inline constexpr const char* timeouts_expire = "the timeouts expire";

/// The fault of the same name, which is also a step of some advice.
[[nodiscard]] event drive_is_replaced(node_id node, std::size_t disk);
[[nodiscard]] event host_returns(node_id node);

}  // namespace blixard::sim::stories
