// Injected bugs in the scheduling and execution of policies. injected_bugs.hpp explains the
// mechanism.
#pragma once

#include <cstdint>

#include "runtime/base/faults/injected_bugs.hpp"

namespace blixard {

enum class policy_bug : std::uint8_t {
  none,
  /// A run starts while another node is already working on the same VM.
  two_runs_of_a_vm,
  /// A node's report about an earlier attempt ends the current attempt.
  old_attempt_counts,
  /// A run stays active after its node is declared down or restarts.
  run_outlives_its_node,
  /// A scheduled date that the leader proposes twice triggers the policy twice.
  date_due_twice,
  /// A run is not retried after its node has failed.
  lost_run_is_done,
  /// A VM is still backed up after the label that the policy selects has been removed.
  cover_outlives_label,
  /// A backup runs on a node whose replica of the disk is out of date.
  backup_of_old_replica,
};
inline constexpr int policy_bug_count = static_cast<int>(policy_bug::backup_of_old_replica) + 1;

#ifdef BLIXARD_INJECTED_BUGS
inline policy_bug active_policy_bug = policy_bug::none;
inline void inject(policy_bug b) noexcept { active_policy_bug = b; }
[[nodiscard]] inline bool injected(policy_bug b) noexcept { return b == active_policy_bug; }
#else
inline void inject(policy_bug) noexcept {}
[[nodiscard]] constexpr bool injected(policy_bug) noexcept { return false; }
#endif

}  // namespace blixard
