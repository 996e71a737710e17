// Text decoding and string helpers for descriptors, which programs and editors save in various
// encodings. Pure.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"

namespace blixard::imports {

/// Converts a file to UTF-8 with \n line ends, from the encoding that its byte-order mark or its
/// declaration states. A file with neither must be UTF-8. An error continues the file's name.
[[nodiscard]] tl::expected<std::string, error> decoded(std::string_view bytes);
/// Converts to UTF-8. Returns nullopt if iconv lacks `encoding`, or if `bytes` is not valid in it.
[[nodiscard]] std::optional<std::string> converted(std::string bytes, const char* encoding);
/// Returns the ASCII characters, with \n for \r. They show the keywords of a file in any encoding.
[[nodiscard]] std::string ascii_part(std::string_view bytes);
/// Replaces invalid UTF-8 with U+FFFD, and truncates the result to about `max_bytes` bytes.
[[nodiscard]] std::string as_utf8(std::string_view bytes, std::size_t max_bytes = 200);

[[nodiscard]] std::string_view trimmed(std::string_view text);
/// Trims the text. If it starts with a quote, returns only the part between the quotes.
[[nodiscard]] std::string_view unquoted(std::string_view text);
[[nodiscard]] std::string lower(std::string_view text);
[[nodiscard]] bool contains(std::string_view text, std::string_view part);
/// Returns the trimmed, non-empty parts.
[[nodiscard]] std::vector<std::string_view> split(std::string_view text, char between);
/// Returns true if `word` is in the space-separated list `words`.
[[nodiscard]] bool is_one_of(std::string_view word, std::string_view words);
/// Removes trailing digits: "scsi12" becomes "scsi".
[[nodiscard]] std::string_view without_number(std::string_view key);
/// Decodes escapes that consist of `mark` and two hexadecimal digits: %20 in URLs, |22 in VMware's
/// files.
[[nodiscard]] std::string unescaped(std::string_view text, char mark);
/// Returns the part after the last slash or backslash.
[[nodiscard]] std::string_view base_name(std::string_view path);

/// Parses a decimal number and multiplies it by `unit`. Returns nullopt if the number is invalid or
/// the result exceeds 2^62.
[[nodiscard]] std::optional<std::uint64_t> amount(std::string_view text, std::uint64_t unit = 1);

}  // namespace blixard::imports
