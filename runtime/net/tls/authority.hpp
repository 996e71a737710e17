// The cluster's own authority: makes keys and signs certificates (ECDSA P-256). No file, no clock.
//
//   first authority ── signs ──► the next ── signs ──► the newest ── signs ──► node 2
//
// A certificate is valid from 1970 to 9999: the replicated state says what it is worth
// (runtime/state/rules/cluster/enrollment.hpp). A node shows the whole chain. So who knows any
// authority of it accepts the node, and who knows only the newest accepts nothing that an older key
// has signed.
#pragma once

#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/ids.hpp"

namespace blixard::net {

/// A private key, as PEM.
[[nodiscard]] std::string new_key();
/// Its public half, as DER. invalid_argument: the text has no private key.
[[nodiscard]] tl::expected<std::string, error> public_half(std::string_view key);
/// What key_of (tls_credentials.hpp) says of a certificate for that public key.
[[nodiscard]] std::string hash_of_key(std::string_view public_key);
/// The certificates in a text, each as PEM, up to the first that cannot be read.
[[nodiscard]] std::vector<std::string> certificates_in(std::string_view text);
/// What a word names each of them by (word::authority).
[[nodiscard]] std::vector<std::string> authorities_in(std::string_view text);

/// Errors: invalid_argument, where a key or a certificate cannot be used.
struct authority {
  std::string key;    // PEM
  std::string chain;  // PEM: its certificate, then those of the former ones

  /// With that key, signed by itself.
  [[nodiscard]] static tl::expected<authority, error> first(const std::string& key);
  /// With that key, signed by this one.
  [[nodiscard]] tl::expected<authority, error> next(const std::string& its_key) const;
  /// Of a text that has `key` and `chain`.
  [[nodiscard]] static tl::expected<authority, error> parse(std::string_view text);

  /// The certificate of that node, with the chain behind it. `public_key`: DER, from anybody.
  [[nodiscard]] tl::expected<std::string, error> certify(node_id node,
                                                         std::string_view public_key) const;
  /// One for HTTPS, with the chain behind it. It names the host by these names and addresses, and
  /// is nobody's among nodes and clients.
  [[nodiscard]] tl::expected<std::string, error> certify_host(const std::vector<std::string>& names,
                                                              std::string_view public_key) const;
  /// Whether that is the text of certify().
  [[nodiscard]] bool has_certified(std::string_view text, node_id node,
                                   std::string_view public_key) const;
};

}  // namespace blixard::net
