// Comparisons of the copies of a VM's disks: who asks for one, and what the history says of it.
//
//   disk verify, or the leader once a month ─► pb::Vm.verifying ─► the VM's relay compares
//   (runtime/disks/replication) ─► CopiesChange.VERIFY: how far it is ... what it found ─►
//   pb::Vm.verified
//
// Only the relay of a running VM knows which writes are under way, so only it compares.
#pragma once

#include <cstdint>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/table.hpp"

namespace blixard::state {

/// From there on copies can be compared.
inline constexpr std::uint32_t verify_level = 2;
inline constexpr std::uint32_t usual_verify_every_seconds = 30 * 24 * 3600;

/// Whether the schedule wants one now: it runs, all of its copies are in sync, and the last one is
/// `every_seconds` ago (0: never). After one was aborted it waits for a day.
[[nodiscard]] bool is_due_to_verify(const pb::Vm& vm, std::uint32_t every_seconds,
                                    std::int64_t now_ms) noexcept;
/// The one that is under way ends without a result. The caller stores the VM.
void abort_verifying(const at_work& w, pb::Vm& vm);
/// Puts pb::Vm.verified into the history.
void note_verified(const at_work& w, pb::Vm& vm);

}  // namespace blixard::state
