// Where backups go, and what opens that place: the URL of `--to` and the text of `--secrets`. Pure.
//
//   s3://HOST[:PORT]/BUCKET[/DIR]    by HTTPS; s3+http:// without TLS
//   sftp://USER@HOST[:PORT]/DIR
//   /FOLDER                          that all nodes have
//
// Secrets are lines NAME=VALUE with restic's own names, and what other tools print, as it is: a
// private key, the lines of `ssh-keyscan`, the certificate of an authority. No error repeats any of
// it.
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
  kind is = kind::directory;
  std::string url;   // without a slash at its end
  bool tls = true;   // of S3
  std::string user;  // of SFTP
  std::string host;
  std::string port;  // empty: the usual one
  std::string path;  // begins with a slash

  std::string passphrase;
  std::string access_key;
  std::string secret_key;
  std::string region;
  std::string authority;  // PEM; empty: those of the system
  std::string ssh_key;    // PEM
  std::string known_hosts;
};

/// Without its secrets. Errors: invalid_argument.
[[nodiscard]] tl::expected<backup_target, error> check_target_url(std::string_view url);
/// With all secrets that a target of its kind needs. Errors: invalid_argument.
[[nodiscard]] tl::expected<backup_target, error> parse_target(std::string_view url,
                                                              std::string_view secrets);

}  // namespace blixard
