// Accepts script lines as common editors save them.
//
// A UTF-8 byte-order mark is removed from the start of any line, because files may have been
// concatenated. The grammar treats a carriage return before the newline as whitespace. Arguments
// may contain any bytes, as keys and values do.
#pragma once

#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"

namespace blixard::shell {

/// Removes byte-order marks from a line that has no newline. Fails with errc::invalid_argument if
/// its first word is not UTF-8 text.
[[nodiscard]] tl::expected<std::string_view, error> decode_script_line(std::string_view line);

}  // namespace blixard::shell
