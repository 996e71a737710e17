// Planted bugs in what makes a cluster of another one, in how moved nodes are found, and in what a
// start and a finished write are taken for: as injected_bugs.hpp, with a list of their own.
#pragma once

#include <cstdint>

#include "runtime/base/faults/injected_bugs.hpp"

namespace blixard {

enum class recovery_bug : std::uint8_t {
  none,
  strangers_let_in,          // a node talks to members of another cluster
  new_cluster_keeps_id,      // a cluster that is made of another one, or of its backup, has its id
  former_leases_forgotten,   // it takes the VMs of the former one's members at once
  unknown_leases_forgotten,  // ... and starts what its state does not know to run elsewhere
  vm_numbers_again,          // it goes on with the next number of a VM
  numbers_by_state,    // what it gives out begins behind what its state knows, whatever came since
  witness_beside_one,  // a witness joins one voter that has nobody else
  recovers_committed_only,  // it lacks what nobody has told the survivor to be committed
  moved_peer_unheard,       // where a peer says that it is counts for nothing
  ack_newest_sequence,      // a finished sync acknowledges a write that came after it, too
  restart_forgets_vote,     // a restart takes the term from the disk and forgets the vote
  restart_loses_tail,       // a restart ignores the last two entries of the log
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
