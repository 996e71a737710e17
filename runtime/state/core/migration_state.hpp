// A live move as the cluster sees it: the rules for one VM. The commands are in migrations.hpp,
// what the nodes do in runtime/disks/replication/migration.hpp.
//
//   `vm move` ─► a good copy there ─► a try ─► hand-over ─► arrival ─► the target says that it runs
//                                     ▲  │
//                                     └──┴─ failed: once more; after the last it stays, or goes
//                                     cold
//
// A try is named by the VM's generation. Whatever ends one raises that, so of a hand-over and
// anything that contradicts it the first holds.
#pragma once

#include <cstdint>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::state {

inline constexpr std::uint32_t move_tries_max = 3;

/// Errors: conflict (that is not the try that is under way), invalid_state (its disks are open, or
/// not good there).
[[nodiscard]] tl::expected<void, error> may_hand_over(const pb::Vm& vm,
                                                      const pb::CopiesChange& change);
/// The VM is its target's. Its guest is the same one, so all else is as it was.
void hand_over(pb::Vm& vm, const pb::CopiesChange& change);

/// True: that was the last one.
[[nodiscard]] bool end_try(pb::Vm& vm);

/// The first that the target says: the guest goes on, or it has lost its memory.
void end_arrival(pb::Vm& vm, pb::Moved::Outcome outcome);

/// What follows for its move from any change of a VM, so that no command can forget it.
/// `old`: null of a new one.
void follow_move(const pb::Vm* old, pb::Vm& now);

}  // namespace blixard::state
