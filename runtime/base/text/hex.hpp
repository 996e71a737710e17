// Hexadecimal encoding and decoding.
#pragma once

#include <string>
#include <string_view>

namespace blixard {

/// Encodes `bytes` in lower case, with `separator` between the bytes (as in a MAC address).
[[nodiscard]] inline std::string hex_encode(std::string_view bytes,
                                            std::string_view separator = {}) {
  constexpr std::string_view digits = "0123456789abcdef";
  std::string out;
  for (const char c : bytes) {
    if (!out.empty()) out += separator;
    out += digits[static_cast<unsigned char>(c) >> 4U];
    out += digits[static_cast<unsigned char>(c) & 15U];
  }
  return out;
}

/// Decodes pairs of hex digits in either case. Returns an empty string if `hex` is invalid.
[[nodiscard]] inline std::string hex_decode(std::string_view hex) {
  const auto digit = [](char c) {
    const char lower = static_cast<char>(c | 0x20);
    return c >= '0' && c <= '9' ? c - '0' : lower >= 'a' && lower <= 'f' ? lower - 'a' + 10 : -1;
  };
  std::string out;
  for (std::size_t at = 0; at < hex.size(); at += 2) {
    if (at + 1 == hex.size() || digit(hex[at]) < 0 || digit(hex[at + 1]) < 0) return {};
    out.push_back(static_cast<char>(digit(hex[at]) * 16 + digit(hex[at + 1])));
  }
  return out;
}

}  // namespace blixard
