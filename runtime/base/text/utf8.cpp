#include "runtime/base/text/utf8.hpp"

#include <utf8cpp/utf8.h>

#include <cstdint>

namespace blixard {

std::size_t utf8_length(std::string_view text) noexcept {
  const auto longest = text.substr(0, 4);
  auto end = longest.begin();
  if (utf8::find_invalid(longest.begin(), longest.end()) != end) utf8::unchecked::next(end);
  return static_cast<std::size_t>(end - longest.begin());
}

bool is_utf8(std::string_view text) noexcept { return utf8::is_valid(text.begin(), text.end()); }

std::string_view utf8_tail(std::string_view text, std::size_t max) noexcept {
  if (text.size() <= max) return text;
  text.remove_prefix(text.size() - max);
  while (!text.empty() && (static_cast<std::uint8_t>(text[0]) & 0xC0U) == 0x80U)
    text.remove_prefix(1);
  return text;
}

}  // namespace blixard
