// Lists what a VM's confined QEMU may open by path (runtime/guard/process/confinement.hpp). Its
// managed disks, CDs and sockets are not listed, because it gets them as descriptors.
#pragma once

#include <string>
#include <vector>

#include "runtime/guard/shared/record.hpp"
#include "runtime/vm/qemu/qemu.hpp"

namespace blixard::vm {

/// `secrets` are the node's private files and directories. `is_image_checked` means that the disk
/// image has passed check_named_files(). The result is not enabled yet.
[[nodiscard]] confinement_plan access_of(const qemu_request& r, std::vector<std::string> secrets,
                                         bool is_image_checked);

}  // namespace blixard::vm
