// Hardware addresses and UUIDs as people and other hypervisors write them.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "runtime/base/text/hex.hpp"

namespace blixard {

/// `size` bytes in hexadecimal digits of either case, with any of `between` among them; else empty.
[[nodiscard]] inline std::string bytes_between(std::string text, std::string_view between,
                                               std::size_t size) {
  std::erase_if(text, [&](char c) { return between.find(c) != std::string_view::npos; });
  return text.size() == 2 * size ? bytes_of_hex(text) : std::string{};
}

/// Of "52:54:00:12:34:56", "52-54-00-12-34-56", "5254.0012.3456" or "525400123456"; else empty.
[[nodiscard]] inline std::string mac_in(std::string_view text) {
  return bytes_between(std::string{text}, ":-. ", 6);
}

/// Of the usual form, also in braces, or with blanks between its bytes; else empty.
[[nodiscard]] inline std::string uuid_in(std::string_view text) {
  return bytes_between(std::string{text}, "-{} ", 16);
}

}  // namespace blixard
