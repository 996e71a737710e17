// Detects a disk image's format from its first bytes, once, before the VM's first start.
//
// The result is then stored with the VM. Probing again would be unsafe: a guest could write a qcow2
// header into its raw disk that refers to other files on the host.
#pragma once

#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"

namespace blixard::vm {

/// Returns "raw" or "qcow2". Errors: errc::unsupported for any other recognized format (vmdk,
/// compressed, empty, ...), with the conversion command as the hint; those of system_error.
[[nodiscard]] tl::expected<std::string, error> find_image_format(const std::string& path);

/// Checks that every file which a qcow2 image refers to, directly or through its backing chain, is
/// in `allowed` (absolute paths). Errors: errc::permission_denied, with the command that merges the
/// files as the hint; those of system_error.
[[nodiscard]] tl::expected<void, error> check_named_files(const std::string& path,
                                                          const std::vector<std::string>& allowed);

}  // namespace blixard::vm
