// A small file that somebody has named: a text, a key, settings. By mistake it may be a disk, or
// have no end: then it is refused before there is much of it in memory.
#pragma once

#include <cstddef>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"

namespace blixard {

/// All of it. Errors, without the file's name: not_found or as errc_of_system() where it cannot be
/// read; too_large.
[[nodiscard]] tl::expected<std::string, error> read_named_file(
    const std::string& path, std::size_t max_bytes = std::size_t{1} << 20U);

}  // namespace blixard
