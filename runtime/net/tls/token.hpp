// A token: everything that a host needs to join a cluster, or a user needs to log in to it. Its
// text is "blx1" followed by the base32 encoding of these fields:
//
//   kind | CA fingerprint (16 bytes) | secret (16 bytes) | up to 4 addresses | checksum
//
// The text has only lower-case letters and digits, so that a double click selects all of it. The CA
// fingerprint authenticates the cluster to the token's holder, and the secret authenticates the
// holder to the cluster. The Raft log stores only the secret's hash.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/base/text/endpoint.hpp"

namespace blixard::net {

struct token {
  enum class kind : std::uint8_t { invitation = 1, token = 2 };
  static constexpr std::size_t part_bytes = 16;
  static constexpr std::size_t addresses_max = 4;

  kind is = kind::token;
  std::string authority;            // first part_bytes of the SHA-256 of the CA's public key
  std::string secret;               // part_bytes long
  std::vector<endpoint> addresses;  // numeric; only the first addresses_max are encoded

  /// A token whose secret is all zeroes only identifies the cluster, for single sign-on.
  [[nodiscard]] bool has_secret() const { return secret != std::string(part_bytes, '\0'); }
  [[nodiscard]] std::string text() const;
  /// Parses a pasted token, ignoring whitespace, quotes and letter case. Fails with
  /// invalid_argument if the text is not a token, is truncated, or has a wrong character. Error
  /// messages never quote the text.
  [[nodiscard]] static tl::expected<token, error> parse(std::string_view text);
};

/// Returns a random secret from the kernel, for token::secret.
[[nodiscard]] std::string generate_secret();
/// Returns the hash of a secret, as stored in pb::Token.hash.
[[nodiscard]] std::string hash_of_secret(std::string_view secret);

}  // namespace blixard::net
