// Selects a client's credentials and the nodes to connect to. The first available source is used,
// and --connect overrides its addresses:
//
//  1. --tls-ca, --tls-cert, --tls-key, or their variables   the default address
//  2. the token in BLIXARD_TOKEN                            the token's addresses
//  3. the token saved by `blixard login`                    the login's or the token's addresses
//  4. the local node's files, if they are readable          the local node
//  5. no credentials and no TLS                             the default address
//
// The user has not chosen sources 3 and 4 for this command, so they never prevent --connect from
// reaching a loopback node without TLS.
#pragma once

#include <optional>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "apps/cli/args.hpp"
#include "runtime/client/client.hpp"
#include "runtime/net/tls/token.hpp"

namespace blixard::apps {

/// Errors: those of connect_addresses() and client_tls(); invalid_argument for a malformed token.
[[nodiscard]] tl::expected<client::options, error> connect_options(
    const std::optional<std::string>& connect, const tls_flags& tls);

/// Returns the addresses from --connect or BLIXARD_CONNECT, or none if neither is set.
[[nodiscard]] tl::expected<std::vector<endpoint>, error> named_addresses(
    const std::optional<std::string>& connect);

/// The contents of the login file, one member per line.
struct login {
  net::token token;
  std::vector<endpoint> addresses;  // if not empty, these override the token's

  /// Returns $XDG_CONFIG_HOME/blixard/login, or ~/.config/blixard/login.
  [[nodiscard]] static std::string path();
  /// Errors: not_found if there is no file; invalid_argument.
  [[nodiscard]] static tl::expected<login, error> read();
  /// Writes the file atomically with mode 0600. If `instead_of` is set, writes only if the file
  /// still contains that login.
  [[nodiscard]] tl::expected<void, error> save(const login* instead_of = nullptr) const;
  [[nodiscard]] client::options options() const;
};

/// Parses a token, and rejects join tokens.
[[nodiscard]] tl::expected<net::token, error> parse_access_token(std::string_view text);

}  // namespace blixard::apps
