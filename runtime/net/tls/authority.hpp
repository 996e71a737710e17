// The cluster's own certificate authority (CA): generates keys and signs certificates (ECDSA
// P-256). Uses no files and no clock.
//
//   first CA ── signs ──► next CA ── signs ──► newest CA ── signs ──► node 2
//
// Certificates are valid from 1970 to 9999; the replicated state decides whether a key is still
// accepted (runtime/state/rules/access/enrollment.hpp). A node presents its whole chain. A party
// that trusts any CA in the chain therefore accepts the node, and a party that trusts only the
// newest CA accepts nothing signed by an older key.
#pragma once

#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/ids.hpp"

namespace blixard::net {

/// Generates a private key, as PEM.
[[nodiscard]] std::string new_key();
/// Returns the public key (DER) of a PEM private key. Fails with invalid_argument if the text
/// contains no private key.
[[nodiscard]] tl::expected<std::string, error> public_key_der(std::string_view key);
/// Returns the SHA-256 of a DER public key: the value that key_of (tls_credentials.hpp) returns for
/// a certificate with that key.
[[nodiscard]] std::string hash_of_key(std::string_view public_key);
/// Returns the certificates in `text`, each as PEM. Stops at the first unreadable one.
[[nodiscard]] std::vector<std::string> certificates_in(std::string_view text);
/// Returns the key fingerprint of each certificate in `text`, in the form of token::authority.
[[nodiscard]] std::vector<std::string> authorities_in(std::string_view text);

/// A CA's key and certificate chain. Functions fail with invalid_argument if a key or certificate
/// is unusable.
struct authority {
  std::string key;    // PEM
  std::string chain;  // PEM: this CA's certificate, then those of its predecessors

  /// Creates a self-signed CA with `key`.
  [[nodiscard]] static tl::expected<authority, error> first(const std::string& key);
  /// Creates a successor CA with `next_key`, signed by this CA.
  [[nodiscard]] tl::expected<authority, error> next(const std::string& next_key) const;
  /// Parses a PEM text that contains both `key` and `chain`.
  [[nodiscard]] static tl::expected<authority, error> parse(std::string_view text);

  /// Signs a node certificate and returns it, followed by the chain. `public_key` is DER and may
  /// come from an untrusted source.
  [[nodiscard]] tl::expected<std::string, error> certify(node_id node,
                                                         std::string_view public_key) const;
  /// Signs an HTTPS server certificate for these host names and addresses, and returns it followed
  /// by the chain. It carries no node or client identity.
  [[nodiscard]] tl::expected<std::string, error> certify_host(const std::vector<std::string>& names,
                                                              std::string_view public_key) const;
  /// Returns true if `text` is what certify() returns for this node and key.
  [[nodiscard]] bool has_certified(std::string_view text, node_id node,
                                   std::string_view public_key) const;
};

}  // namespace blixard::net
