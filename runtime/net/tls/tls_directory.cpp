#include "runtime/net/tls/tls_directory.hpp"

#include <unistd.h>

#include <filesystem>

#include "runtime/base/os/system.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/net/tls/token.hpp"

namespace blixard::net {
namespace {

constexpr std::size_t pem_file_max_bytes = 64 * 1024;

auto in_file(const std::string& path) {
  return [path](error why) {
    why.message = path + ": " + why.message;
    return why;
  };
}

}  // namespace

tls_files tls_directory::files() const {
  return {.ca = path_ + "/ca.pem",
          .cert = path_ + "/node.pem",
          .key = path_ + "/node.key",
          .of_cluster = true,
          .clients_ca = {}};
}

std::string tls_directory::text_of(const char* name) const {
  return read_file(path_ + "/" + name, pem_file_max_bytes).value_or("");
}

tls_directory::done tls_directory::put(const char* name, std::string_view text) const {
  return text_of(name) == text ? done{} : write_file(path_ + "/" + name, text, true);
}

tls_directory::done tls_directory::make() const {
  return make_directory(path_).and_then(
      [&] { return sync_path(std::filesystem::path(path_).parent_path().string()); });
}

tl::expected<authority, error> tls_directory::signer() const {
  const auto file = path_ + "/authority.pem";
  return read_file(file, pem_file_max_bytes).and_then([&](const std::string& text) {
    return authority::parse(text).map_error(in_file(file));
  });
}

tl::expected<std::string, error> tls_directory::public_key() const {
  const auto file = files().key;
  return read_file(file, pem_file_max_bytes).and_then([&](const std::string& text) {
    return public_key_der(text).map_error(in_file(file));
  });
}

std::string tls_directory::trusted() const { return text_of("ca.pem"); }

tls_directory::done tls_directory::bootstrap(node_id self) const {
  if (auto created = make(); !created) return created;
  auto own = signer();
  if (!own || !public_key())
    if (auto stored = put("node.key", new_key()); !stored) return stored;
  if (!own) own = authority::first(new_key());
  if (!own) return tl::unexpected(own.error());
  return adopt(*own, self).and_then([&] { return trust_newest(); });
}

bool tls_directory::is_due(node_id self) const {
  const auto by = signer();
  const auto key = public_key();
  return by && key &&
         (trusted() != by->chain || !by->has_certified(text_of("node.pem"), self, *key));
}

tls_directory::done tls_directory::renew(node_id self) const {
  if (!is_due(self)) return {};
  return signer().and_then([&](const authority& by) { return adopt(by, self); });
}

tls_directory::done tls_directory::adopt(const authority& newest, node_id self) const {
  const auto key = public_key();
  if (!key) return tl::unexpected(key.error());
  if (auto stored = put("authority.pem", newest.key + newest.chain); !stored) return stored;
  if (newest.has_certified(text_of("node.pem"), self, *key)) return put("ca.pem", newest.chain);
  return newest.certify(self, *key).and_then([&](const std::string& own) {
    return store_certificate(own);
  });
}

// ca.pem is written first: the old certificate remains valid under the longer chain.
tls_directory::done tls_directory::store_certificate(std::string_view certificate) const {
  const auto all = certificates_in(certificate);
  if (all.size() < 2)
    return tl::unexpected(make_error(errc::invalid_argument, "the certificate has no CA chain"));
  std::string chain;
  for (std::size_t i = 1; i < all.size(); ++i) chain += all[i];
  return put("ca.pem", chain).and_then([&] { return put("node.pem", all.front() + chain); });
}

tls_directory::done tls_directory::store_join_credentials(std::string_view key,
                                                          const std::string& certificate) const {
  ::unlink((path_ + "/authority.pem").c_str());
  drop_invitation();
  return make()
      .and_then([&] { return put("node.key", key); })
      .and_then([&] { return store_certificate(certificate); })
      .and_then([&] { return trust_newest(); });
}

tls_directory::done tls_directory::trust_newest() const {
  const auto all = certificates_in(trusted());
  return all.empty() ? done{} : put("newest-ca.pem", all.front());
}

// The certificate is stored because a browser remembers the exact certificate that its user
// accepted.
tl::expected<std::string, error> tls_directory::host_certificate(
    const std::vector<std::string>& names) const {
  const auto by = signer();
  const auto key = public_key();
  if (!by || !key) return tl::unexpected(by ? key.error() : by.error());
  auto heading = "key " + hex_encode(hash_of_key(*key)) + " for";
  for (const auto& name : names) heading += " " + name;
  heading += "\n";
  if (auto stored = text_of("host.pem");
      stored.starts_with(heading) && stored.ends_with(by->chain) &&
      certificates_in(stored).size() == certificates_in(by->chain).size() + 1)
    return stored;
  return by->certify_host(names, *key).map([&](const std::string& created) {
    // If the disk is full, the certificate still works and is signed again next time.
    (void)put("host.pem", heading + created);
    return heading + created;
  });
}

std::string tls_directory::invitation() const {
  const auto secret = text_of("invitation");
  return secret.size() == token::part_bytes ? secret : std::string{};
}

tls_directory::done tls_directory::store_invitation(std::string_view secret) const {
  return put("invitation", secret);
}

void tls_directory::drop_invitation() const {
  if (::unlink((path_ + "/invitation").c_str()) == 0) (void)sync_path(path_);
}

}  // namespace blixard::net
