// Parses MAC addresses and UUIDs in the notations that users and other hypervisors write.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "runtime/base/text/hex.hpp"

namespace blixard {

/// Decodes exactly `size` bytes of hex digits in either case, ignoring any of the characters in
/// `separators`. Returns an empty string if `text` is invalid.
[[nodiscard]] inline std::string decode_separated_hex(std::string text, std::string_view separators,
                                                      std::size_t size) {
  std::erase_if(text, [&](char c) { return separators.find(c) != std::string_view::npos; });
  return text.size() == 2 * size ? hex_decode(text) : std::string{};
}

/// Returns the 6 bytes of "52:54:00:12:34:56", "52-54-00-12-34-56", "5254.0012.3456" or
/// "525400123456". Returns an empty string if `text` is invalid.
[[nodiscard]] inline std::string parse_mac_bytes(std::string_view text) {
  return decode_separated_hex(std::string{text}, ":-. ", 6);
}

/// Returns the 16 bytes of a UUID. Also accepts braces around it and spaces between the bytes.
/// Returns an empty string if `text` is invalid.
[[nodiscard]] inline std::string parse_uuid_bytes(std::string_view text) {
  return decode_separated_hex(std::string{text}, "-{} ", 16);
}

}  // namespace blixard
