// DIR/tls: what a node of a cluster with its own authority keeps there. All files are 0600, and
// each is replaced whole.
//
//   node.key        this node's key. It never leaves the host
//   authority.pem   the newest authority, key and chain: a copy of the state's. A witness has none
//   ca.pem          that chain: whom this node trusts. Members that were off have older ones
//   node.pem        this node's certificate, and the chain
//   host.pem        for the same key, with the names of this host: what the API shows
//   newest-ca.pem   the newest authority alone: whom commands on this host trust
//   invitation      of `blixard init`: the secret of the first word, until the cluster knows it
//
// The first two are the source; ca.pem, node.pem and newest-ca.pem are made of them whenever they
// do not fit. Errors name the file.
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
  /// For tls_credentials.
  [[nodiscard]] tls_files files() const;
  [[nodiscard]] tl::expected<authority, error> signer() const;
  [[nodiscard]] tl::expected<std::string, error> public_key() const;
  /// The text of ca.pem; empty: there is none.
  [[nodiscard]] std::string trusted() const;

  /// For the first node of a cluster: makes an authority where there is none, and a key where
  /// either is missing. By its new key a node sees that its state does not know these files.
  [[nodiscard]] done found(node_id self) const;
  /// Whether renew() would sign this node's certificate.
  [[nodiscard]] bool is_due(node_id self) const;
  /// Signs it where it is missing, damaged or of a former authority. Does nothing where the
  /// authority or this node's key cannot be read.
  [[nodiscard]] done renew(node_id self) const;
  /// Keeps that authority, and signs with it.
  [[nodiscard]] done adopt(const authority& newest, node_id self) const;
  /// Keeps a certificate, with its chain, that a member has signed.
  [[nodiscard]] done take(std::string_view certificate) const;
  /// The same for a host that joins, with its key. What another cluster has left here goes.
  [[nodiscard]] done enter(std::string_view key, const std::string& certificate) const;
  /// Writes newest-ca.pem. Until the node shows its new certificate, commands need the former one.
  [[nodiscard]] done trust_newest() const;

  /// The text of host.pem, which is signed anew where it has other names or a former authority.
  [[nodiscard]] tl::expected<std::string, error> host_certificate(
      const std::vector<std::string>& names) const;

  /// The secret of the first word; empty: there is none.
  [[nodiscard]] std::string invitation() const;
  [[nodiscard]] done keep_invitation(std::string_view secret) const;
  void drop_invitation() const;

 private:
  [[nodiscard]] done make() const;
  [[nodiscard]] std::string text_of(const char* name) const;
  [[nodiscard]] done put(const char* name, std::string_view text) const;

  std::string path_;
};

}  // namespace blixard::net
