// Which bytes are text: keys, values and console lines are whatever somebody stored or a guest
// printed. Protobuf refuses a whole message for one string that is not UTF-8.
#pragma once

#include <cstddef>
#include <string_view>

namespace blixard {

/// Length of the UTF-8 character at the beginning of `text` (RFC 3629: shortest form, no
/// surrogates, at most U+10FFFF); 0 where there is none.
[[nodiscard]] std::size_t utf8_length(std::string_view text) noexcept;

/// True where all of `text` is UTF-8.
[[nodiscard]] bool is_utf8(std::string_view text) noexcept;

/// The last `max` bytes at most of a text, cut between characters.
[[nodiscard]] std::string_view utf8_tail(std::string_view text, std::size_t max) noexcept;

}  // namespace blixard
