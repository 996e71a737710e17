// Gives a stopped VM's disks the content of a snapshot or an image. The nodes do the work when the
// VM starts next, in one of two ways:
//
//   in place    the disks keep their ids and replicas, and only what differs is written
//               (runtime/disks/files/rollback.hpp); the other replicas are then resynchronised
//   new disks   they are created from the snapshot on any node; the old files (pb::Disk.former) are
//               deleted once a guest has run on them
//
// New disks are used for a qcow2 image, for replicas that differ, and if no replica can be read.
// Either way the snapshot is checked first, and deleting a damaged one cancels the rollback.
//
// A rollback keeps the state that it replaces, so that it can be undone.
//
//   a node takes a snapshot ─► ImageAdd, with a KeptState ─► SnapshotRestore ─► TrashExpire
//
// Only a node can copy the disks, and tell whether there is room for that. The state therefore
// refuses a rollback unless some snapshot has the disks as they are now, or the request discards
// them. A snapshot that is taken for this purpose is outside the quota, so each VM has only that of
// its latest rollback, and at most one for a rollback that has yet to follow. It expires after the
// trash's retention time, but stays for as long as a disk has yet to be created from it.
#pragma once

#include <cstdint>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/rules/data/files.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// Returns the image or snapshot that the request names, or null.
[[nodiscard]] const pb::Image* image_to_restore(const command_context& w,
                                                const pb::SnapshotRestore& request);
void restore_snapshot(const command_context& w, const pb::SnapshotRestore& request,
                      pb::Answer& answer);
/// Lets the snapshots that had the state of `before` count as those of the VM as it is now. Only
/// the detachment of a disk may have happened since.
void keep_snapshots_current(const command_context& w, const pb::Vm& before);
/// Returns false and sets the error in `answer` if the VM cannot get the image's content.
[[nodiscard]] bool check_can_restore(const command_context& w, const pb::Vm& vm,
                                     const pb::Image& image, pb::Answer& answer);

/// Returns true if all of the VM's disks are to be rolled back in place, and it has not been
/// started.
[[nodiscard]] bool awaits_rollback(const pb::Vm& vm);
/// Gives a VM that awaits its rollback new disks instead, so that it no longer needs its replicas.
/// Returns the files that can be deleted at once, for request_removals().
[[nodiscard]] removal_lists recreate_disks(const command_context& w, pb::Vm& vm);
/// Returns true if a node that is up has an in-sync replica of the VM's disks.
[[nodiscard]] bool has_reachable_replica(const command_context& w, const pb::Vm& vm);

/// Lets the VM keep the content of the disks that were to be rolled back, and stores it.
/// Precondition: no node can be writing the snapshot to them.
void cancel_rollback(const command_context& w, pb::Vm vm);
/// The same for the disks that were detached while they awaited a rollback to this image.
void cancel_detached_rollbacks(const command_context& w, const pb::Image& image);

[[nodiscard]] bool can_cancel_rollback(const pb::Vm& vm);
/// Deletes the files that a rollback has replaced, once a guest has run on the new ones.
void drop_former_disks(const command_context& w, vm_id id);

/// Prepares a new snapshot with a KeptState for being stored; does nothing for other images.
/// Returns false and sets the error in `answer` if its VM has changed since the disks were read.
[[nodiscard]] bool prepare_kept_state(const command_context& w, pb::Image& image,
                                      pb::Answer& answer);
/// Deletes the states that were kept for rollbacks of the image's VM that did not follow. Call it
/// before the image is stored.
void drop_unused_kept_states(const command_context& w, const pb::Image& image);
/// The leader decides when the time is over (housekeeping_controller.hpp).
void expire_kept_state(const command_context& w, const pb::TrashExpire& request,
                       pb::Answer& answer);

}  // namespace blixard::state
