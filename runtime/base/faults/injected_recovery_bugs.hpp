// Injected bugs in cluster recovery, in finding peers whose address has changed, in restarts, and
// in the acknowledgement of writes. injected_bugs.hpp explains the mechanism.
#pragma once

#include <cstdint>

#include "runtime/base/faults/injected_bugs.hpp"

namespace blixard {

enum class recovery_bug : std::uint8_t {
  none,
  /// A node accepts connections from members of another cluster.
  unknown_peers_accepted,
  /// A cluster that is recovered from a surviving node or a backup keeps the old cluster's id.
  new_cluster_keeps_id,
  /// A recovered cluster takes over the former members' VMs without waiting for their leases to
  /// expire.
  former_leases_forgotten,
  /// A recovered cluster starts VMs without waiting for leases that its state has no record of.
  unknown_leases_forgotten,
  /// A recovered cluster continues with the next VM id instead of skipping ahead.
  vm_numbers_again,
  /// A recovered cluster skips a fixed gap after the ids and indexes in its state, although the old
  /// cluster may have used more since then.
  numbers_by_state,
  /// A witness may join a cluster that has only one voter.
  witness_beside_one,
  /// Recovery drops the entries that the surviving node does not have marked as committed.
  recovers_committed_only,
  /// A node ignores the new address that a peer advertises.
  moved_peer_unheard,
  /// A completed sync also acknowledges a write that was issued after it.
  ack_newest_sequence,
  /// A restart loads the term from disk but forgets the vote.
  restart_forgets_vote,
  /// A restart ignores the last two log entries.
  restart_loses_tail,
};
inline constexpr int recovery_bug_count = static_cast<int>(recovery_bug::restart_loses_tail) + 1;

#ifdef BLIXARD_INJECTED_BUGS
inline recovery_bug active_recovery_bug = recovery_bug::none;
inline void inject(recovery_bug b) noexcept { active_recovery_bug = b; }
[[nodiscard]] inline bool injected(recovery_bug b) noexcept { return b == active_recovery_bug; }
#else
inline void inject(recovery_bug) noexcept {}
[[nodiscard]] constexpr bool injected(recovery_bug) noexcept { return false; }
#endif

}  // namespace blixard
