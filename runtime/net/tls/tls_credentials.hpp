// Loads the three files for mutual TLS (CA, certificate and key), validates them, and reloads them
// when they change.
//
// Everything that the remote side would check is checked at load time, when an error can still name
// the file: the PEM is readable, the key matches, and the certificate has an identity, is signed by
// the CA and is within its validity period.
//
// Rotation: `context` checks the files' timestamps at most once per second. It is called for every
// new connection, and on every tick of a node's transport. New files that pass the same checks and
// have the same identity are used for later connections. Otherwise the problem is reported once and
// the loaded files stay in use. Open connections are not affected. There are no revocation lists:
// locking out a certificate immediately requires a new CA.
//
// Trust anchors for the remote side's chain:
//
//   user-supplied files              `ca`, for both nodes and clients
//   the cluster's CA (of_cluster)    `ca` for nodes, `clients_ca` for clients
//   a token and no files             the CA key that the token identifies
//
// Thread-safe.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "runtime/base/config/config.hpp"
#include "runtime/net/tls/tls_identity.hpp"

struct ssl_ctx_st;
struct x509_st;

namespace blixard::net {

/// Returns the identity in a certificate's subject alternative names.
[[nodiscard]] std::optional<certified> identity_of(x509_st* certificate);
/// Return the SHA-256 of a certificate's public key (DER), and its expiry as Unix time in seconds.
[[nodiscard]] std::string key_of(x509_st* certificate);
[[nodiscard]] std::int64_t expiry_of(x509_st* certificate);

class tls_credentials {
 public:
  /// Reports a successful reload (`ok`), or why changed files were rejected. Called on the thread
  /// that called `context` or `reload`.
  using event_fn = std::function<void(bool ok, const std::string& line)>;

  /// Loads and validates the files. If `self` is set, the certificate must belong to that node.
  /// Errors name the file and a remedy: invalid_argument if a file is missing or malformed, and
  /// unauthenticated if the remote side would reject it (expired, from another CA, no identity).
  [[nodiscard]] static tl::expected<std::shared_ptr<tls_credentials>, error> load(
      tls_files files, std::optional<node_id> self, event_fn on_event = {});

  /// Returns credentials for a client that has a token instead of files. The client presents no
  /// certificate, has no TLS identity, and accepts only nodes whose chain leads to the token's CA
  /// (token::authority).
  [[nodiscard]] static std::shared_ptr<tls_credentials> trusting(std::string authority);

  tls_credentials(const tls_credentials&) = delete;
  tls_credentials& operator=(const tls_credentials&) = delete;
  ~tls_credentials() = default;

  /// Returns the context for the next connection, reloading the files if they have changed.
  [[nodiscard]] std::shared_ptr<ssl_ctx_st> context(std::uint64_t now_ns);
  /// Reloads changed files. From the first call on, context() no longer does, and so never waits
  /// for a drive. Call it every second.
  void reload(std::uint64_t now_ns);
  [[nodiscard]] const certified& identity() const noexcept { return identity_; }
  [[nodiscard]] const tls_files& files() const noexcept { return files_; }
  /// Returns the first expiry in the current certificate chain, as Unix time in seconds.
  [[nodiscard]] std::int64_t not_after() const;
  /// Returns when the first CA of its chain expires, or else the last CA for clients if that is
  /// earlier.
  [[nodiscard]] std::int64_t ca_not_after() const;
  /// Return the SHA-256 of the current certificate's public key, and the fingerprint of its CA in
  /// the form of token::authority.
  [[nodiscard]] std::string key() const;
  [[nodiscard]] std::string authority() const;

 private:
  // The size, inode and modification time of each file.
  using stamps = std::array<std::array<std::int64_t, 4>, 4>;

  struct loaded {
    std::shared_ptr<ssl_ctx_st> context;
    certified identity;
    std::int64_t not_after = 0;
    std::string key;
    std::string authority;
    std::int64_t ca_not_after = 0;
  };

  tls_credentials(tls_files files, event_fn on_event, loaded first, const stamps& seen);
  [[nodiscard]] static stamps stat_files(const tls_files& files) noexcept;
  [[nodiscard]] static tl::expected<loaded, error> read(const tls_files& files,
                                                        std::optional<node_id> self);
  void renew(std::uint64_t now_ns);

  const tls_files files_;
  const certified identity_;
  const event_fn on_event_;
  mutable std::mutex lock_;
  loaded current_;  // guarded by lock_
  std::atomic<bool> is_reloaded_by_owner_ = false;
  std::mutex files_lock_;  // guards the rest
  stamps seen_;            // the files last loaded or rejected
  std::uint64_t checked_ns_ = 0;
  std::uint64_t refused_ns_ = 0;  // when seen_ was rejected, or 0
  std::string refusal_;           // the last error reported
};

}  // namespace blixard::net
