// Reads a small file whose path the user supplied, such as a key or a configuration file. The path
// may point to a disk or an endless stream by mistake, so reading stops at a size limit.
#pragma once

#include <cstddef>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"

namespace blixard {

/// Returns the whole file. Errors: too_large; not_found or another result of errc_of_system() if
/// the file cannot be read. The messages do not include the path.
[[nodiscard]] tl::expected<std::string, error> read_named_file(
    const std::string& path, std::size_t max_bytes = std::size_t{1} << 20U);

}  // namespace blixard
