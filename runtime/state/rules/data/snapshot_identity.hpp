// Matches a snapshot with the VM and disks that a rollback would overwrite.
//
// Names are reused: a VM or a disk can be deleted, and an unrelated one can get its name. A VM is
// therefore recognised by its id, or by its identity (messages/domain/identity.hpp) once it has
// been deleted and restored. A disk's id changes with each rollback, so an attached disk is
// recognised by its lineage (pb::Disk.lineage). Snapshots from before snapshot_identity_level have
// no lineage, and their disks match by name alone.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// The highest number that is appended to the name of a clone's disk, as in "data-web-100".
inline constexpr int disk_number_max = 100;

/// Finds the VMs that snapshots belong to. It is a cheap copy, which can outlive the state.
class snapshot_owners {
 public:
  explicit snapshot_owners(const fleet& all)
      : vms_(all.vms()), names_(all.names()), index_(all.by<disk_index>()) {}

  /// Returns the tenant's VM with that identity, or null.
  [[nodiscard]] const pb::Vm* with_identity(std::string_view tenant,
                                            const std::string& identity) const;
  /// Returns null if the snapshot's VM is deleted, and has not been restored.
  [[nodiscard]] const pb::Vm* owner_of(const pb::Image& image) const;
  /// Gives a snapshot its VM's present name, or marks that VM as deleted.
  [[nodiscard]] pb::Image with_status(pb::Image image) const;

 private:
  [[nodiscard]] const pb::Vm* with_id(vm_id id) const;

  vm_tree vms_;
  vm_name_tree names_;
  disk_index index_;
};

[[nodiscard]] bool is_snapshot_of(const command_context& w, const pb::Image& image,
                                  const pb::Vm& vm);

/// Lets a restored VM continue the VM of its backup. A copy under another name, or beside that VM,
/// gets `new_identity` instead. Call it when the VM has its UUID and its disks.
void record_origin(const command_context& w, const pb::Restored& previous,
                   const std::string& new_identity, pb::Vm& vm);
/// Records the identity of their VM in the snapshots from before origin_level.
void record_identities_in_snapshots(const command_context& w);

/// Finds the VM's only snapshot that has the requested name behind an earlier name of the VM.
[[nodiscard]] const pb::Image* snapshot_of_renamed_vm(const command_context& w,
                                                      const pb::SnapshotRestore& request);
/// Improves the refusal for an unknown VM, if the requested snapshot's VM has another name now.
void hint_at_renamed_vm(const command_context& w, const pb::SnapshotRestore& request,
                        pb::Answer& answer);

/// Returns the names of the disks that the new VM creates from the image, one for each file. A name
/// that is taken gets a number; the last name that was tried may still be taken.
[[nodiscard]] std::vector<std::string> disk_names_for(const command_context& w,
                                                      const pb::Image& image, const pb::VmSpec& vm);

/// Returns the snapshot's file for a disk of the source VM or of a clone, or null. The first file
/// is for the VM's own disk.
[[nodiscard]] const pb::ImageFile* file_for(const command_context& w, const pb::Image& image,
                                            const pb::Vm& vm, const pb::Disk& disk);

/// Records the source VM's boot settings that are not on its disks, so that a clone boots the same
/// way, and the nodes that can make the snapshot from their replicas.
void record_source(const command_context& w, pb::SnapshotSource& source);

/// Records in a new snapshot, and in its VM, which attached disks the files were taken from.
void record_lineage(const command_context& w, pb::Image& image);

/// Returns false and sets the error in `answer` if the rollback matches the snapshot, the VM or one
/// of its disks only by name. `request.force` skips the check.
[[nodiscard]] bool check_snapshot_identity(const command_context& w,
                                           const pb::SnapshotRestore& request, const pb::Vm& vm,
                                           const pb::Image& image, pb::Answer& answer);

/// Adds an event to `vm` that names the snapshot's disks that the VM does not have, if any.
void report_omitted_disks(const command_context& w, pb::Vm& vm, const pb::Image& image);

}  // namespace blixard::state
