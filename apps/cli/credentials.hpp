// How a client program gets into a cluster. The first of these that is there counts:
//
//   --tls-ca, --tls-cert, --tls-key, or their variables    at --connect, or the default address
//   the word in BLIXARD_TOKEN                              at --connect, or the word's addresses
//   the word that `blixard login` has kept                 the same
//   the files of this host's node, where they can be read  at --connect, or that node
//   nothing, and no TLS                                    at --connect, or the default address
//
// Nobody has asked for the third and the fourth in this command. So they never stand between
// --connect and a node of this machine that has no TLS.
#pragma once

#include <optional>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "apps/cli/args.hpp"
#include "runtime/client/client.hpp"
#include "runtime/net/tls/token.hpp"

namespace blixard::apps {

/// Errors: as connect_addresses and client_tls; invalid_argument for a word that is none.
[[nodiscard]] tl::expected<client::options, error> way_in(const std::optional<std::string>& connect,
                                                          const tls_flags& tls);

/// What --connect or BLIXARD_CONNECT names; empty: neither is given.
[[nodiscard]] tl::expected<std::vector<endpoint>, error> named_addresses(
    const std::optional<std::string>& connect);

/// What the login file has, one a line.
struct login {
  net::word word;
  std::vector<endpoint> addresses;  // that count instead of the word's; may be none

  /// $XDG_CONFIG_HOME/blixard/login, or the same in ~/.config.
  [[nodiscard]] static std::string path();
  /// Errors: not_found where there is no file; invalid_argument.
  [[nodiscard]] static tl::expected<login, error> read();
  /// Whole or not at all, for this user's eyes only. `instead_of`: only while the file has that.
  [[nodiscard]] tl::expected<void, error> keep(const login* instead_of = nullptr) const;
  [[nodiscard]] client::options options() const;
};

/// As word::parse, and an invitation is refused.
[[nodiscard]] tl::expected<net::word, error> word_of_a_person(std::string_view text);

}  // namespace blixard::apps
