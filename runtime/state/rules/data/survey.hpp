// After `recover` or `restore`, the state may be older than the disks. So each disk is *surveyed*:
// every node lists the files that it holds, and the newest complete one becomes the disk's only
// in-sync replica. Until then nothing starts, creates, rolls back, copies or deletes the disk.
//
//   file, compared with the newest                      becomes
//   inconsistent, or earlier in the same history        an out-of-date replica
//   anything else, also if it turns up later            a disk with a new id, which is reported
//
// Within one cluster, a disk has one history, in which a higher generation is later. A recovery
// raises the generations by at least recovery_step and may start another history, so a file from
// the other side of such a gap is never taken for an ancestor.
#pragma once

#include <cstdint>
#include <string_view>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/inventory.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// How long after the last listing a disk waits for nodes that have no recorded replica of it.
inline constexpr std::int64_t other_nodes_timeout_ms = 60'000;

/// Marks the disks as surveyed. `generation` is the one that the old state has for them.
void begin_survey(pb::Disk& disk, std::uint64_t generation);
/// Asks the node to list its disks, from the beginning.
void request_listing(pb::Node& node, log_index at, std::int64_t now_ms);
/// Has the node keep its file under a new id, whenever it finds one. Returns that id, or an empty
/// string if too many are waiting. The caller stores the node.
std::string request_new_id(const command_context& w, pb::Node& node, const std::string& id);
[[nodiscard]] bool awaits_new_id(const pb::Node& node, const std::string& id);
/// Does that for the node's leftovers that have the id of a living disk, such as those that
/// --accept-loss has kept below rescue_level.
void rename_unknown_copies(const command_context& w, pb::Node& node);
/// Returns true if rename_unknown_copies() gave this id to a file that has no write which its disk
/// lacks. The file is kept, but is no problem.
[[nodiscard]] bool is_id_of_old_replica(std::string_view id) noexcept;
/// Returns the VM's or detached disk with that id, or null. It is valid until that changes.
[[nodiscard]] const pb::Disk* living_disk(const fleet& all, const std::string& id);
/// Asks all nodes that have not left.
void request_all_listings(const command_context& w);
/// Returns true if any node has ever been asked.
[[nodiscard]] bool has_had_survey(const inventory& in);

struct survey_clock {
  std::int64_t now_ms = 0;
  bool former_nodes_may_run = false;  // no VM could start yet, so no node is given up
};
/// Returns what the survey of the VM's disks waits for, or an empty reason if it can end.
[[nodiscard]] reason survey_waits_for(const inventory& in, const pb::Vm& vm, survey_clock clock);

/// Returns true if no file of the VM has been found, and the nodes of its replicas are down or have
/// listed what they can read. A restored node on a new host is up, but has none of its replicas.
[[nodiscard]] bool has_found_nothing(const fleet& all, const pb::Vm& vm);

/// Ends the survey with what has been reported, as `vm start --accept-loss` does. Returns false if
/// no file was found. Stores the nodes that it changes, but not the VM.
bool end_survey(const command_context& w, pb::Vm& vm);

/// Applies pb::DiskRecover (undelete.cpp has the rules for bringing a VM back).
void recover_from_disks(const command_context& w, const pb::DiskRecover& request,
                        pb::Answer& answer);

}  // namespace blixard::state
