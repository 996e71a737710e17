// Freezes all processes in the guest except the guest agent and the clone tool's own session. It
// uses the cgroup freezer: unlike SIGSTOP, this does not notify parents, so shells keep their jobs.
//
//   /  ─┬─ init.scope                    frozen, like every cgroup off the path to the agent
//       └─ system.slice ─┬─ ssh.service  frozen
//                        └─ agent ── blixard-held   frozen; takes the processes of a cgroup
//                                                   that is on the path
//
// Cgroups that were already frozen stay frozen after thaw(). On a system that does not use cgroups,
// all processes are in the root cgroup.
#pragma once

#include <array>
#include <cstddef>
#include <string_view>

#include "runtime/vm/clone_tool/system.hpp"

namespace blixard::clone_tool {

class freezer {
 public:
  /// `agent` is the guest agent's pid. Even after a failure, some processes stay frozen until
  /// thaw().
  [[nodiscard]] failure freeze_all(long agent);
  /// Takes over the cgroups that a dead instance has left frozen. Returns false if there are none.
  bool inherit();
  void thaw();

 private:
  [[nodiscard]] failure find_groups();
  /// These return how many processes or cgroups they newly froze, or a negated errno.
  long freeze_once(long agent);
  long freeze_below(const text& group, std::string_view except);
  long freeze(const text& group);

  text root_;
  text agent_path_;  // path from root_ to the agent's cgroup, such as "system.slice/agent"
  bool has_mounted_ = false;
  /// Paths of the cgroup.freeze files that were set, one per line.
  std::array<char, std::size_t{256} * 1024> frozen_{};
  std::size_t frozen_bytes_ = 0;
};

}  // namespace blixard::clone_tool
