// Lines of commands as people save them: with whatever editor they have.
//
// A byte-order mark in front says nothing in UTF-8 and is left out, wherever files were joined; a
// carriage return before the line end is a blank to the grammar. UTF-16 cannot be run: it is told
// apart from other nonsense, since such a line looks right in an error message.
#pragma once

#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"

namespace blixard::shell {

/// What a person typed of a line without its end. Errors: errc::invalid_argument (it is UTF-16).
[[nodiscard]] tl::expected<std::string_view, error> typed_line(std::string_view line);

/// True for what may stand behind the last line end without being a line: nothing, or the second
/// byte of a line end in UTF-16.
[[nodiscard]] bool is_rest_of_line_end(std::string_view rest) noexcept;

}  // namespace blixard::shell
