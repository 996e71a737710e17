// Names with braces, as bash expands them: `job-{1..50}`, `job-{01..50}`, `web-{a,b}`. So a line
// means the same in this program's shell, in a script for it, and in a request of the API.
#pragma once

#include <cstddef>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"

namespace blixard::cli {

/// Names that one word may stand for.
inline constexpr std::size_t braces_names_max = 10'000;

/// In bash's order; the word itself where it has no braces. Errors: invalid_argument (braces that
/// are not closed, inside each other, or with neither a range nor a list), too_large.
[[nodiscard]] tl::expected<std::vector<std::string>, error> expand_braces(const std::string& word);

}  // namespace blixard::cli
