// Accepts script lines in the encodings that common editors produce.
//
// A UTF-8 byte-order mark is removed from the start of any line, because files may have been
// concatenated. The grammar treats a carriage return before the newline as whitespace. UTF-16 is
// rejected with its own error, because such a line would look correct when quoted in a syntax
// error.
#pragma once

#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"

namespace blixard::shell {

/// Removes byte-order marks from a line that has no newline. Errors: errc::invalid_argument for
/// UTF-16.
[[nodiscard]] tl::expected<std::string_view, error> decode_script_line(std::string_view line);

/// Returns true if the bytes after the last newline are not a line: they are empty, or the second
/// byte of a UTF-16 newline.
[[nodiscard]] bool is_rest_of_line_end(std::string_view rest) noexcept;

}  // namespace blixard::shell
