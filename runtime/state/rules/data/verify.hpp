// Replica verification: starts a comparison of a VM's replicas, and records its result in the VM's
// history.
//
//   `disk verify`, or the leader once a month ─► pb::Vm.verifying ─► the VM's relay compares
//   (runtime/disks/replication) ─► CopiesChange.VERIFY: progress, then result ─► pb::Vm.verified
//
// While no guest uses the disks, a node with an in-sync replica compares them instead
// (runtime/disks/replication/idle_replicas.hpp). A detached disk has both fields itself.
#pragma once

#include <cstdint>
#include <string_view>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/table.hpp"

namespace blixard::state {

inline constexpr std::uint32_t default_verify_every_seconds = 30 * 24 * 3600;

/// Returns the interval of scheduled verifications in seconds; 0 means never.
[[nodiscard]] std::uint32_t verify_every(const machine::tables& t);

/// Returns true if two replicas can be read now, or the only one.
[[nodiscard]] bool has_replicas_to_compare(const inventory& in, const pb::Vm& vm);

/// Returns true if a scheduled verification is due: the VM is running or stopped, all of its
/// replicas are in sync, and the last verification was at least `every_seconds` ago (0 means never
/// verify). After an aborted verification, the next one waits for a day.
[[nodiscard]] bool is_due_to_verify(const pb::Vm& vm, std::uint32_t every_seconds,
                                    std::int64_t now_ms, std::uint32_t level) noexcept;
[[nodiscard]] bool is_due_to_verify(const pb::NamedDisk& disk, std::uint32_t every_seconds,
                                    std::int64_t now_ms, std::uint32_t level);
/// Returns what holds up a scheduled verification that is more than a week overdue, as text that
/// follows the name of the VM or disk. Empty if none is overdue.
[[nodiscard]] std::string_view why_unverified(const pb::Vm& vm, std::uint32_t every_seconds,
                                              std::int64_t now_ms, std::uint32_t level);
[[nodiscard]] std::string_view why_unverified(const pb::NamedDisk& disk,
                                              std::uint32_t every_seconds, std::int64_t now_ms);
/// Ends the verification in progress without a result. The caller stores the VM.
void abort_verifying(const command_context& w, pb::Vm& vm);
/// Adds the result in pb::Vm.verified to the VM's history, and updates Disk.differed_index.
void conclude_verification(const command_context& w, pb::Vm& vm);
void record_detached_verification(const command_context& w, pb::NamedDisk disk,
                                  const pb::CopiesChange& change, pb::Answer& answer);

/// These start the verification that must precede the removal of a replica.
void verify_before_drop(const command_context& w, pb::Vm& vm);
void verify_before_drop(const command_context& w, pb::NamedDisk& disk);

/// Records what a resynchronisation of the disk with that index has found, after `change` has been
/// applied to it. Returns the events.
[[nodiscard]] std::vector<pb::Why> record_copy_findings(const command_context& w,
                                                        const pb::Disk& before, pb::Disk& disk,
                                                        std::uint32_t index,
                                                        const pb::CopiesChange& change);

/// Applies pb::CopiesChange::DAMAGE.
void apply_damage_report(const command_context& w, const pb::CopiesChange& report,
                         pb::Answer& answer);

}  // namespace blixard::state
