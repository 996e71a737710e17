// Base64 encoding and decoding (RFC 4648).
#pragma once

#include <openssl/evp.h>

#include <optional>
#include <string>
#include <string_view>

namespace blixard {

[[nodiscard]] inline std::string base64_encode(std::string_view bytes) {
  std::string out((bytes.size() + 2) / 3 * 4, '\0');
  ::EVP_EncodeBlock(reinterpret_cast<unsigned char*>(out.data()),
                    reinterpret_cast<const unsigned char*>(bytes.data()),
                    static_cast<int>(bytes.size()));
  return out;
}

/// Decodes `text`. Returns nullopt if it is not valid base64.
[[nodiscard]] inline std::optional<std::string> base64_decode(std::string_view text) {
  // OpenSSL ignores blanks at both ends, and decodes padding as zeroes wherever it is.
  const auto digits = text.substr(0, text.find_last_not_of('=') + 1);
  if (text.size() % 4 != 0 || digits.find('=') != digits.npos) return std::nullopt;
  std::string out(text.size() / 4 * 3, '\0');
  if (!text.empty() &&
      ::EVP_DecodeBlock(reinterpret_cast<unsigned char*>(out.data()),
                        reinterpret_cast<const unsigned char*>(text.data()),
                        static_cast<int>(text.size())) != static_cast<int>(out.size()))
    return std::nullopt;
  out.resize(digits.size() * 3 / 4);
  return out;
}

}  // namespace blixard
