// What a backup is to become again: a VM, and the image that its disks begin as. Pure. The same for
// a file of this side (vm_restore.cpp) and for what a node fetches from a target (runtime/images).
#pragma once

#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/backups/archive/manifest.hpp"

namespace blixard::archive {

/// The VM that the backup is of, as it is to be now. Errors: invalid_argument.
[[nodiscard]] tl::expected<pb::VmCreate, error> vm_of(const manifest& m,
                                                      const pb::RestoreWishes& wishes);
/// What the disks become on the way, for the VM of that name: the cluster knows of such an image
/// that it passes.
[[nodiscard]] pb::Image image_of(const manifest& m, const std::string& name, const std::string& vm);

/// What the VM had and cannot have again, as a note; empty: nothing. `is`: the VM as it will be;
/// null: the cluster does not say.
[[nodiscard]] std::string what_differs(const manifest& m, const pb::VmCreate& wanted,
                                       const pb::Image& image, const pb::Vm* is);

}  // namespace blixard::archive
