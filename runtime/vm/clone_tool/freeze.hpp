// Holds all programs of the guest still, but for its agent and the keeper's session, by the
// freezer of control groups: unlike with SIGSTOP no parent is told, so shells keep their jobs.
//
//   /  ─┬─ init.scope                    frozen, as all beside the way to the agent's group
//       └─ system.slice ─┬─ ssh.service  frozen
//                        └─ agent ── blixard-held   for who is in a group on that way
//
// Groups that were frozen before stay so. A system without groups has all its programs in the root.
#pragma once

#include <array>
#include <cstddef>
#include <string_view>

#include "runtime/vm/clone_tool/system.hpp"

namespace blixard::clone_tool {

class holder {
 public:
  /// Also where it fails, some are held until let_go().
  [[nodiscard]] failure hold(long agent);
  void let_go();

 private:
  [[nodiscard]] failure find_groups();
  /// Each returns how many it has found that were not held, or an error as call().
  long hold_once(long agent);
  long freeze_below(const text& group, std::string_view but);
  long freeze(const text& group);

  text root_;
  text way_;  // from there to the agent's group: "system.slice/agent"
  bool has_mounted_ = false;
  std::array<char, std::size_t{256} * 1024> frozen_{};  // their paths, one a line
  std::size_t frozen_bytes_ = 0;
};

}  // namespace blixard::clone_tool
