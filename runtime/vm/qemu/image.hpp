// What a disk image is, from its first bytes: asked once, before its VM's first start.
//
// Later the answer is kept with the VM. A guest can write any first bytes into its raw disk, and
// whoever guesses again takes them for a header that names other files of the host.
#pragma once

#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"

namespace blixard::vm {

/// "raw" or "qcow2". Anything else that is known (vmdk, compressed, empty, ...) is
/// errc::unsupported with the command that makes an image of it as the hint. Errors: as
/// system_error.
[[nodiscard]] tl::expected<std::string, error> find_image_format(const std::string& path);

/// Whether every file that a qcow2 image makes QEMU open, and what that one names, is in `allowed`
/// (absolute paths). Errors: errc::permission_denied with the command that makes one file of them;
/// as system_error.
[[nodiscard]] tl::expected<void, error> check_named_files(const std::string& path,
                                                          const std::vector<std::string>& allowed);

}  // namespace blixard::vm
