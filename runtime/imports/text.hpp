// Text decoding and string helpers for descriptors, which programs and editors save in various
// encodings. Pure.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace blixard::imports {

/// Converts a file to UTF-8 with \n line ends. The input is UTF-8 or UTF-16, with or without a BOM,
/// or has the encoding that it declares. Anything else is read as windows-1252.
[[nodiscard]] std::string decoded(std::string_view bytes);
/// Returns the encoding that a file declares if decoded() needed it but could not use it.
[[nodiscard]] std::string unusable_encoding(std::string_view bytes);
/// Keeps valid UTF-8 and decodes anything else as windows-1252. Truncates the result to about
/// `max_bytes` bytes.
[[nodiscard]] std::string as_utf8(std::string_view bytes, std::size_t max_bytes = 200);
[[nodiscard]] std::string from_utf16(std::string_view bytes, bool is_big_endian);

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
