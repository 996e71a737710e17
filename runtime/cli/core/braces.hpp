// Brace expansion for names, as in bash: `job-{1..50}`, `job-{01..50}`, `web-{a,b}`. A command line
// therefore means the same in bash, in Blixard's shell, in a script and in an API request.
#pragma once

#include <cstddef>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"

namespace blixard::cli {

/// The maximum number of names that one word can expand to.
inline constexpr std::size_t braces_names_max = 10'000;

/// Expands `word` in the same order as bash. A word without braces expands to itself. Errors:
/// invalid_argument (braces that are unclosed, nested, or contain neither a range nor a list),
/// too_large.
[[nodiscard]] tl::expected<std::vector<std::string>, error> expand_braces(const std::string& word);

}  // namespace blixard::cli
