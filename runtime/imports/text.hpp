// The text of descriptors, as their programs and people's editors save it. Pure.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace blixard::imports {

/// As UTF-8 with \n, of UTF-8 or UTF-16 with or without a mark, or else of windows-1252.
[[nodiscard]] std::string decoded(std::string_view bytes);
/// UTF-8 as it is, anything else as windows-1252; about `most` bytes of it at most.
[[nodiscard]] std::string as_utf8(std::string_view bytes, std::size_t most = 200);
[[nodiscard]] std::string from_utf16(std::string_view bytes, bool is_big_endian);

[[nodiscard]] std::string_view trimmed(std::string_view text);
/// Also without the quotes around it, and without what follows these.
[[nodiscard]] std::string_view unquoted(std::string_view text);
[[nodiscard]] std::string lower(std::string_view text);
[[nodiscard]] bool contains(std::string_view text, std::string_view part);
/// Trimmed, and without the empty ones.
[[nodiscard]] std::vector<std::string_view> split(std::string_view text, char between);
/// Whether `words`, with blanks between them, has that one.
[[nodiscard]] bool is_one_of(std::string_view word, std::string_view words);
/// "scsi12" is "scsi".
[[nodiscard]] std::string_view without_number(std::string_view key);
/// `mark` and two hexadecimal digits stand for a byte: %20 in URLs, |22 in VMware's files.
[[nodiscard]] std::string unescaped(std::string_view text, char mark);
/// Behind the last / or \.
[[nodiscard]] std::string_view base_name(std::string_view path);

/// A decimal number times `unit`. Nothing: it is none, or more than 2^62.
[[nodiscard]] std::optional<std::uint64_t> amount(std::string_view text, std::uint64_t unit = 1);

}  // namespace blixard::imports
