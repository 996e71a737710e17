// The state of one VM's live migration in the replicated state. The commands are in migrations.hpp,
// and the work of the nodes is in runtime/disks/replication/migration.hpp.
//
//   `vm migrate` ─► target's replica in sync ─► attempt ─► handover ─► arrival ─► target reports
//                                               ▲  │
//                                               └──┴─ failed: retry; after the last attempt,
//                                                     the VM stays or migrates cold
//
// An attempt is identified by the VM's generation, and anything that ends an attempt increments the
// generation. If a handover and a conflicting entry race, the first one in the log wins.
#pragma once

#include <cstdint>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::state {

inline constexpr std::uint32_t migration_attempts_max = 3;

/// Checks a handover. Errors: conflict (this is not the current attempt), invalid_state (the disks
/// are still open, or the target's replica is not in sync).
[[nodiscard]] tl::expected<void, error> may_hand_over(const pb::Vm& vm,
                                                      const pb::CopiesChange& change);
/// Assigns the VM to the target node. The guest keeps running, so the phase is unchanged.
void hand_over(pb::Vm& vm, const pb::CopiesChange& change);

/// Records a failed attempt. Returns true if that was the last attempt.
[[nodiscard]] bool end_attempt(pb::Vm& vm);

/// Records the target's first report: the guest either continued or lost its memory.
void end_arrival(pb::Vm& vm, pb::Moved::Outcome outcome);

/// Updates the migration state after any change to a VM. It is called centrally, so that no command
/// can omit it. `old` is null for a new VM.
void update_migration_state(const pb::Vm* old, pb::Vm& now);

}  // namespace blixard::state
