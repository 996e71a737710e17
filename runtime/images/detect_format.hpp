// What a file is that somebody gives for an image, from its first bytes: asked once, when it is
// added.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"

namespace blixard::images {

struct image_info {
  std::string format;            // raw or qcow2
  std::uint64_t disk_bytes = 0;  // of a disk that begins as it, at least
};

/// `shown`: what the user knows the file as, for errors. Errors: errc::unsupported with the command
/// that makes an image of it; permission_denied where it names other files; as system_error.
[[nodiscard]] tl::expected<image_info, error> examine(const std::string& path,
                                                      const std::string& shown);

/// Whether all of it is there: QEMU reads what a qcow2 image lacks as zeroes, and says nothing. Of
/// a raw image nobody can tell. Errors: invalid_argument; as of run_program (program.hpp).
[[nodiscard]] tl::expected<void, error> check_whole(const std::string& path, const image_info& info,
                                                    const std::string& shown,
                                                    const std::function<bool()>& go_on);

}  // namespace blixard::images
