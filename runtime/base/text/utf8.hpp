// UTF-8 validation. Keys, values and console lines can contain arbitrary bytes, but Protobuf
// rejects a whole message if one of its strings is not valid UTF-8.
#pragma once

#include <cstddef>
#include <string_view>

namespace blixard {

/// Returns the length in bytes of the first character of `text`, or 0 if it is not valid under RFC
/// 3629 (shortest form, no surrogates, at most U+10FFFF).
[[nodiscard]] std::size_t utf8_length(std::string_view text) noexcept;

/// Returns true if all of `text` is valid UTF-8.
[[nodiscard]] bool is_utf8(std::string_view text) noexcept;

/// Returns at most the last `max` bytes of `text`, starting at a character boundary.
[[nodiscard]] std::string_view utf8_tail(std::string_view text, std::size_t max) noexcept;

}  // namespace blixard
