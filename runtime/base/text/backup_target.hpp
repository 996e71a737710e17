// Parses a backup target: the URL given with `--to`, and the credentials given with `--secrets`.
// Does no I/O.
//
//   s3://HOST[:PORT]/BUCKET[/DIR]    S3 over HTTPS; s3+http:// disables TLS
//   sftp://USER@HOST[:PORT]/DIR      SFTP
//   /DIR                             a directory that is mounted on all nodes
//
// The secrets consist of NAME=VALUE lines with restic's variable names, and of the unmodified
// output of other tools: a private key, lines from `ssh-keyscan`, and a CA certificate. Error
// messages never quote the secrets. Values are literal: existing targets may be encrypted with a
// passphrase that looks like shell syntax, so such a value is only reported.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"

namespace blixard {

inline constexpr std::size_t target_url_max_bytes = 512;
inline constexpr std::size_t target_secrets_max_bytes = 16 * std::size_t{1024};

struct backup_target {
  enum class kind : std::uint8_t { directory, s3, sftp };
  kind type = kind::directory;
  std::string url;   // without a trailing slash
  bool tls = true;   // S3 only
  std::string user;  // SFTP only
  std::string host;
  std::string port;  // empty means the protocol's default port
  std::string path;  // starts with a slash

  std::string passphrase;
  std::string access_key;
  std::string secret_key;
  std::string region;
  std::string authority;  // CA certificate in PEM; empty means the system's CAs
  std::string ssh_key;    // private key in PEM
  std::string known_hosts;

  /// Set if a variable in the secrets has two values, or one that a shell would read differently.
  std::string warning;
  /// That value is certainly not meant literally, as in `$(cat FILE)` or `${VARIABLE}`.
  bool is_meant_for_shell = false;
};

/// Parses only the URL and leaves the secrets empty. Errors: invalid_argument.
[[nodiscard]] tl::expected<backup_target, error> check_target_url(std::string_view url);
/// Parses the URL and the secrets, and checks that no secret required for this kind of target is
/// missing. Errors: invalid_argument.
[[nodiscard]] tl::expected<backup_target, error> parse_target(std::string_view url,
                                                              std::string_view secrets);
/// Returns secrets with everything in `given`, and from `stored` whatever that lacks. The result
/// may still be incomplete. Errors: invalid_argument.
[[nodiscard]] tl::expected<std::string, error> merge_secrets(std::string_view stored,
                                                             std::string_view given);

}  // namespace blixard
