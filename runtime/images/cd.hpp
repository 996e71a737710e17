// Detects CD and DVD images (ISO 9660) and the firmware that can boot them (El Torito). Reads a few
// sectors and mounts nothing.
#pragma once

#include <optional>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/schema/images.pb.h"

namespace blixard::images {

/// Returns nullopt if the file is not a CD image or cannot be read.
[[nodiscard]] std::optional<pb::Cd> cd_in(const std::string& path);

/// If the file is a CD image, records that in `image`. A hybrid image keeps the firmware that it
/// needs as a disk.
void record_cd_info(const std::string& path, pb::Image& image);

/// Checks a CD image against the size in its volume descriptor. `shown` is the file name for error
/// messages. Returns errc::invalid_argument if the image is truncated.
[[nodiscard]] tl::expected<void, error> check_cd_complete(const std::string& path,
                                                          const std::string& shown);

}  // namespace blixard::images
