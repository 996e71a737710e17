// Planted bugs in what policies do, and when: as injected_bugs.hpp, with a list of their own.
#pragma once

#include <cstdint>

#include "runtime/base/faults/injected_bugs.hpp"

namespace blixard {

enum class policy_bug : std::uint8_t {
  none,
  two_runs_of_a_vm,       // a run begins while another node is at the same VM
  old_attempt_counts,     // what a node says of an earlier attempt ends the present one
  run_outlives_its_node,  // a run stays when its node is declared down, or started again
  date_due_twice,         // a date that the leader has proposed twice is due twice
  lost_run_is_done,       // no further attempt follows one whose node was lost
  cover_outlives_label,   // a VM that has lost its label is still backed up
  backup_of_old_copy,     // a node whose copy of the disk misses writes does the run
};
inline constexpr int policy_bug_count = static_cast<int>(policy_bug::backup_of_old_copy) + 1;

#ifdef BLIXARD_INJECTED_BUGS
inline policy_bug active_policy_bug = policy_bug::none;
inline void inject(policy_bug b) noexcept { active_policy_bug = b; }
[[nodiscard]] inline bool injected(policy_bug b) noexcept { return b == active_policy_bug; }
#else
inline void inject(policy_bug) noexcept {}
[[nodiscard]] constexpr bool injected(policy_bug) noexcept { return false; }
#endif

}  // namespace blixard
