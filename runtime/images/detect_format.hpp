// Detects the format of an image file from its first bytes. This is done once, when the image is
// added.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"

namespace blixard::images {

struct image_info {
  std::string format;            // "raw" or "qcow2"
  std::uint64_t disk_bytes = 0;  // minimum size of a disk created from the image
};

/// `shown` is the file name for error messages. Errors: unsupported, with a command that converts
/// the file; permission_denied if the image refers to other files; those of system_error.
[[nodiscard]] tl::expected<image_info, error> detect_format(const std::string& path,
                                                            const std::string& shown);

/// Checks that the image is not truncated, because QEMU silently reads missing qcow2 data as
/// zeroes. Truncation of a raw disk image cannot be detected. Errors: invalid_argument; those of
/// run_program (program.hpp).
[[nodiscard]] tl::expected<void, error> check_complete(const std::string& path,
                                                       const image_info& info,
                                                       const std::string& shown,
                                                       const std::function<bool()>& keep_going);

}  // namespace blixard::images
