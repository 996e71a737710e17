// Planted bugs in what decides about the copies of disks (runtime/disks/replication,
// runtime/state/core/replicas.hpp), for tests/sim/disks: as injected_bugs.hpp, with a list of their
// own.
#pragma once

#include <cstdint>

#include "runtime/base/faults/injected_bugs.hpp"

namespace blixard {

enum class replication_bug : std::uint8_t {
  none,
  // A copy is lost
  lost_is_out,           // writes go on before anything is decided
  wished_is_decided,     // they go on when "out" is wished for
  in_sync_wish_is_void,  // ... when it was about to be in sync, and nobody knows whether it is
  unsynced_forgotten,    // what it had acknowledged and not synced counts as there
  unanswered_forgotten,  // what it had not acknowledged counts as there
  sync_covers_all,       // a sync counts for writes that were under way when it began
  silence_ignored,       // who says nothing is waited for
  late_out_of_order,     // what a copy gets late does not wait for the flush before it
  late_without_end,      // the guest goes on however late a copy is
  late_is_closed,        // an end counts as orderly before a late copy has everything
  // Catching up
  word_believed,        // a copy whose file says something else than ours is caught up as ours
  compare_skipped,      // a new guard takes a copy that was out for equal
  compared_in_cache,    // what a copy has not on its disk counts as equal
  compared_at_once,     // a new copy, while earlier writes are on their way into the file here
  rewrite_undecided,    // ranges are copied before the cluster knows that it is a mixture
  no_pause,             // a round begins while the guest's writes are under way
  remembered_too_late,  // what is written in a round is forgotten with it
  pause_while_held,     // the guest is to stand still while its writes wait
  never_slower,         // the guest may write faster than is copied
  // Starts and ends
  begins_undecided,     // a guest begins before the cluster knows that it writes
  any_opener,           // ... when it knows that another one did
  old_file_starts,      // what the own file says about its age does not matter
  first_is_newest,      // after its cluster was made anew a VM starts from any copy
  killed_is_closed,     // an end counts as orderly, whatever it was
  not_stamped,          // changes are decided without new stamps
  rests_while_it_runs,  // disks are closed for others to be added while the guest writes
  // Comparing copies
  verified_while_it_runs,  // what differs while the guest writes is a difference
  verified_while_late,     // ... while a late copy has yet to get it
  verify_repairs,          // differences are overwritten though nobody asked for it
  // The cluster
  any_generation,          // a change is accepted whatever it was about
  open_keeps_copies,       // a start after an unclean end leaves the other copies in sync
  stamps_compete,          // what was never decided makes a file look as new as what was
  place_keeps_generation,  // a new copy inherits what was said about the one before
  // Live moves
  handed_over_early,        // before QEMU has said that all of the memory is there
  handed_over_open,         // before the disks are closed
  closed_while_it_may_run,  // the disks are closed while QEMU may go on by itself
  handed_to_old_copy,       // to a node whose copy is out
  handed_over_late,         // a hand-over is accepted whatever try it was of
  source_goes_on_early,     // before it knows that its hand-over cannot be applied any more
  source_of_another_stay,   // though the VM has been elsewhere meanwhile
  source_keeps_locks,       // the target cannot write to the copy that the VM has left
  goes_on_unopened,         // a guest that has come goes on before its disks are open
  any_memory_goes_on,       // though the VM has come by another entry
  // Disks that no VM has (tests/sim/detached)
  detached_any_generation,  // a copy counts as made, whatever has become of the disk since
  detached_unstamped,       // nobody knows what a new copy's file has to prove
};
inline constexpr int replication_bug_count =
    static_cast<int>(replication_bug::detached_unstamped) + 1;

#ifdef BLIXARD_INJECTED_BUGS
inline replication_bug active_replication_bug = replication_bug::none;
inline void inject(replication_bug b) noexcept { active_replication_bug = b; }
[[nodiscard]] inline bool injected(replication_bug b) noexcept {
  return b == active_replication_bug;
}
#else
inline void inject(replication_bug) noexcept {}
[[nodiscard]] constexpr bool injected(replication_bug) noexcept { return false; }
#endif

}  // namespace blixard
