// Manages DIR/tls, where a node keeps its TLS files if the cluster has its own CA. All files have
// mode 0600 and are replaced atomically.
//
//   node.key        this node's private key; never leaves the host
//   authority.pem   the newest CA's key and chain, copied from the state; absent on a witness
//   ca.pem          the CA chain that this node trusts; members that were offline use older CAs
//   node.pem        this node's certificate, followed by the chain
//   host.pem        the HTTPS certificate of the API: the same key, with this host's names
//   newest-ca.pem   only the newest CA; trusted by commands that run on this host
//   invitation      the secret of the join token from `blixard init`, until the cluster stores it
//
// ca.pem, node.pem and newest-ca.pem are regenerated from the first two files whenever they do not
// match. Errors name the file.
#pragma once

#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "runtime/base/config/config.hpp"
#include "runtime/net/tls/authority.hpp"

namespace blixard::net {

class tls_directory {
 public:
  using done = tl::expected<void, error>;

  explicit tls_directory(const std::string& data_dir) : path_(data_dir + "/tls") {}

  [[nodiscard]] const std::string& path() const noexcept { return path_; }
  /// Returns the paths for tls_credentials::load.
  [[nodiscard]] tls_files files() const;
  [[nodiscard]] tl::expected<authority, error> signer() const;
  [[nodiscard]] tl::expected<std::string, error> public_key() const;
  /// Returns the text of ca.pem, or an empty string if it is missing.
  [[nodiscard]] std::string trusted() const;

  /// Prepares the first node of a cluster. Creates a CA if there is none, and a new node key if the
  /// CA or the key is missing. The new key lets the node detect that its state does not match these
  /// files.
  [[nodiscard]] done bootstrap(node_id self) const;
  /// Returns true if renew() would sign this node's certificate.
  [[nodiscard]] bool is_due(node_id self) const;
  /// Signs this node's certificate if it is missing, damaged or from a previous CA. Does nothing if
  /// the CA or the node key cannot be read.
  [[nodiscard]] done renew(node_id self) const;
  /// Stores `newest` as the CA, and signs this node's certificate with it.
  [[nodiscard]] done adopt(const authority& newest, node_id self) const;
  /// Stores a certificate and chain that a member has signed.
  [[nodiscard]] done store_certificate(std::string_view certificate) const;
  /// Stores the key and certificate of a joining host, and removes another cluster's leftover
  /// files.
  [[nodiscard]] done store_join_credentials(std::string_view key,
                                            const std::string& certificate) const;
  /// Writes newest-ca.pem. Call it only after the node presents its new certificate; until then,
  /// commands need the previous CA.
  [[nodiscard]] done trust_newest() const;

  /// Returns the text of host.pem, after signing it again if the names or the CA have changed.
  [[nodiscard]] tl::expected<std::string, error> host_certificate(
      const std::vector<std::string>& names) const;

  /// Returns the secret of the initial join token, or an empty string if there is none.
  [[nodiscard]] std::string invitation() const;
  [[nodiscard]] done store_invitation(std::string_view secret) const;
  void drop_invitation() const;

 private:
  [[nodiscard]] done make() const;
  [[nodiscard]] std::string text_of(const char* name) const;
  [[nodiscard]] done put(const char* name, std::string_view text) const;

  std::string path_;
};

}  // namespace blixard::net
