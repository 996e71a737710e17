// Whether a file is the image of a CD or DVD (ISO 9660), and what starts it (El Torito). Nothing is
// mounted: a few sectors say it.
#pragma once

#include <optional>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/schema/images.pb.h"

namespace blixard::images {

/// Nothing: it is none, or cannot be read.
[[nodiscard]] std::optional<pb::Cd> cd_in(const std::string& path);

/// Says in the image that its file is one, if it is. What a disk needs that begins as it stays.
void note_cd(const std::string& path, pb::Image& image);

/// A CD says how long it is. `shown`: what the user knows the file as. Errors:
/// errc::invalid_argument, where the file is a CD and shorter.
[[nodiscard]] tl::expected<void, error> check_whole_cd(const std::string& path,
                                                       const std::string& shown);

}  // namespace blixard::images
