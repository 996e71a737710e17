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

/// Returns a note on the settings that cannot be restored, or an empty string if there are none.
/// `planned` is the VM as it will be created, or null if the cluster did not return it.
[[nodiscard]] std::string describe_differences(const manifest& m, const pb::VmCreate& wanted,
                                               const pb::Image& image, const pb::Vm* planned);

}  // namespace blixard::archive
