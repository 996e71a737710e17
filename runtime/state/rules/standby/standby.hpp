// A standby: a policy that follows a cluster's backups, and keeps *copies* of them on the nodes
// (apps/manual/how-to/standby.md). A copy is a restore whose download has already happened. It is
// no VM, so it has no name here, and nothing can start it by accident.
//
// The policy uses the coverage rows and runs of policies.hpp. At each due time:
//
//   PLACE, for the row 0       lists the target, adds a row for each new VM, and tries the failover
//                              of all VMs, which chooses their nodes
//   REFRESH, for each other    fetches the newest backup to the VM's node, and ends with the entry
//                              that adds the copy and expires older ones
//
// The target is not trusted. A row belongs to a repository, and not to a name. Copies expire by the
// dates of their arrival, and only when newer ones have arrived, at most one per run.
//
//   followed_vms.cpp   settings, sweeps, results of runs    copies.cpp   listings, `policy clear`
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/domain/standby.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

// ---------------------------------------------------------------- the policy

/// A policy that follows has its own row in the table of targets, so that its read-only keys do not
/// replace those that backups need. No URL starts with this character.
[[nodiscard]] inline std::string own_secrets_key(const pb::Policy& policy) {
  return '#' + policy.name();
}
[[nodiscard]] inline bool is_own_secrets_key(std::string_view key) { return key.starts_with('#'); }

/// Requires nothing for other policies.
void require_standby_role(const pb::Policy& policy, permission_check& j);
void clear_standby_settings(pb::Policy& policy);
/// Returns false and sets the error in `answer` if the settings for following are invalid, or the
/// policy has another action.
[[nodiscard]] bool check_standby_settings(const command_context& w, const pb::Policy& policy,
                                          pb::Answer& answer);

// ---------------------------------------------------------------- runs

/// Does the whole sweep in one entry.
void sweep_followed_vms(const command_context& w, pb::Policy policy);
/// Returns the node that has the VM's newest copy, or else the one that gets its first.
[[nodiscard]] std::uint64_t node_of_copies(const machine::tables& t, const pb::Cover& row);
/// Returns the node that gets the next copy, which may be down. 0 if the VM has to be placed.
[[nodiscard]] std::uint64_t node_for_refresh(const machine::tables& t, const pb::Cover& row);
void prepare_refresh(const pb::Policy& policy, const pb::Cover& row, pb::Run& run);
/// Stores what a run has found. Returns `failure`, or else why the result was refused, if it was.
[[nodiscard]] reason record_standby_run(const command_context& w, const pb::Run& run,
                                        const pb::RunEnd& report, reason failure, pb::Cover& row);
/// Deletes the VM's expired copies, and derives the row's status from the others.
void review_copies(const command_context& w, pb::Cover& row);
/// Returns the policy's VMs for a PLACE run. Each has its newest manifest, and the result of
/// node_for_refresh().
[[nodiscard]] std::vector<pb::Cover> rows_to_place(const machine::tables& t,
                                                   const std::string& policy);

// ---------------------------------------------------------------- copies

/// Returns the copies below a pb::Cover.key in the order of their arrival, or those of a policy, or
/// all if `key` is empty.
[[nodiscard]] std::vector<const pb::StandbyCopy*> copies_below(const machine::tables& t,
                                                               const std::string& key);
/// Returns the copy's backup, for a request that selects the copy itself.
[[nodiscard]] pb::StoredBackup selected_backup(const machine::tables& t,
                                               const pb::StandbyCopy& copy, std::uint64_t cluster);
/// Answers a listing with --cluster from the copies. Returns nothing if there are none that it
/// could mean. `cluster` is this cluster's id.
[[nodiscard]] std::optional<tl::expected<pb::StoreReport, error>> list_copies(
    const machine::tables& t, const pb::StoreErrand::Listing& wanted, std::uint64_t cluster);

}  // namespace blixard::state
