// Derives from a backup's manifest the VM to create and the image from which its disks are created.
// Pure. Used both for local backup files (vm_restore.cpp) and for backups that a node fetches from
// a target (runtime/images/job_restore.cpp).
#pragma once

#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/backups/archive/manifest.hpp"

namespace blixard::archive {

/// Returns the command that recreates the backup's VM with the user's overrides. Errors:
/// invalid_argument.
[[nodiscard]] tl::expected<pb::VmCreate, error> vm_of(const manifest& m,
                                                      const pb::RestoreWishes& options);
/// Returns the temporary image (pb::Image.passing) that holds the disks for the VM named `vm`.
[[nodiscard]] pb::Image image_of(const manifest& m, const std::string& name, const std::string& vm);

/// Returns the command for a backup on a target, without ids and task. The catalog determines the
/// tenant and the name, because the VM may have been renamed since, so `m` gets those. With --disk,
/// it also loses its other files. Errors: invalid_argument, not_found.
[[nodiscard]] tl::expected<pb::BackupReturn, error> restore_command_of(
    manifest& m, const pb::BackupFetch& wanted);
/// Gives the pools and networks their names in this cluster, and a pool to each file in
/// `had.disks`. A mapped network is expected to exist, so the manifest loses its description.
void apply_mapping(const pb::NameMapping& names, manifest& m);
/// Returns the command that restores a network. The default one always exists, so it is changed.
[[nodiscard]] pb::Command network_command_of(pb::Network network);
/// Returns the disks of the VM, or the detached disk, in the answer to that command.
[[nodiscard]] google::protobuf::RepeatedPtrField<pb::Disk> disks_in(const pb::Answer& answer);
/// Returns a note on what that command could not restore, or an empty string.
[[nodiscard]] std::string describe_restore(const manifest& m, const pb::BackupReturn& command,
                                           const pb::Answer& answer);
/// Adds the flags of `backup restore` that help to the state's refusal.
[[nodiscard]] error explain_refusal(const pb::BackupReturn& command, error why);

}  // namespace blixard::archive
