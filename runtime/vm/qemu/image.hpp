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

/// The other files that QEMU opens for a qcow2 image, as absolute paths.
struct image_files {
  std::vector<std::string> readable;  // the backing chain
  std::vector<std::string> writable;  // the image's own data file
};
/// Follows the backing chain as far as it is readable.
[[nodiscard]] image_files files_of_image(const std::string& path);

}  // namespace blixard::vm
