// A word: all that a host needs to join a cluster, or a person to log in to it.
//
//   blx1 + base32 of | kind | authority, 16 bytes | secret, 16 | up to 4 addresses | check sum |
//
// Lower-case letters and digits only, so that a double click takes all of it. The authority proves
// the cluster to who has the word, the secret proves them to the cluster; the log has only the
// secret's hash. Pure.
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

struct word {
  enum class kind : std::uint8_t { invitation = 1, token = 2 };
  static constexpr std::size_t part_bytes = 16;
  static constexpr std::size_t addresses_max = 4;

  kind is = kind::token;
  std::string authority;  // the first part_bytes of the hash of its key (tls_identity.hpp)
  std::string secret;     // part_bytes
  std::vector<endpoint> addresses;  // numeric; those beyond addresses_max are left out

  [[nodiscard]] std::string text() const;
  /// As people paste it: blanks, line ends and quotes around or in it, and capitals, do not matter.
  /// invalid_argument: it is no word, is cut, or has a wrong character. No message repeats it.
  [[nodiscard]] static tl::expected<word, error> parse(std::string_view text);
};

/// For word::secret, from the kernel.
[[nodiscard]] std::string draw_secret();
/// pb::Token.hash of it.
[[nodiscard]] std::string hash_of_secret(std::string_view secret);

}  // namespace blixard::net
