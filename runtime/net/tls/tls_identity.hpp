// The identity in a certificate: a node of the cluster or a client, never a host name.
//
//   subject alternative name, type URI      blixard://node/2         node 2
//                                           blixard://client/ops     the client "ops"
//
// Raft counts votes by node ID. A host name or address does not prove which node answers, so other
// names in the certificate are ignored. There must be exactly one blixard:// URI, because two would
// let the holder choose an identity.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "messages/ids.hpp"

namespace blixard::net {

struct certified {
  enum class role : std::uint8_t { node, client };
  role as = role::client;
  node_id node;      // set for a node
  std::string name;  // set for a client

  friend bool operator==(const certified&, const certified&) = default;
};

/// The credentials that the remote side of a TLS connection presented.
struct proof {
  std::optional<certified> holder;    // nullopt for a client without a certificate
  std::string key;                    // SHA-256 of the certificate's public key (DER)
  std::int64_t certificate_ends = 0;  // certificate expiry, Unix time in seconds
  std::string token;  // SHA-256 of the token secret in a client's hello; empty if there was none
  /// Set if `token` is the hash of a web UI session's secret instead: the id of the token that has
  /// opened the session, or empty for single sign-on.
  std::optional<std::string> session_of = {};
};

/// Parses `blixard://node/ID` (decimal, at least 1, no leading zero) or `blixard://client/NAME` (a
/// DNS label). Returns nullopt for any other text.
[[nodiscard]] std::optional<certified> parse_identity(std::string_view uri);

/// Returns the identity among a certificate's URIs. Returns nullopt unless exactly one URI starts
/// with blixard:// and that URI is valid.
[[nodiscard]] std::optional<certified> identity_among(std::span<const std::string> uris);

/// Returns, for example, "node 2" or "client ops".
[[nodiscard]] std::string to_string(const certified& who);

}  // namespace blixard::net
