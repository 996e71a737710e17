#include "runtime/net/tls/tls_credentials.hpp"

#include <openssl/bio.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <sys/stat.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <ctime>
#include <fstream>
#include <iterator>
#include <vector>

#include "runtime/base/os/system.hpp"
#include "runtime/base/text/sha256.hpp"
#include "runtime/net/tls/token.hpp"

namespace blixard::net {
namespace {

constexpr std::uint64_t check_interval_ns = 1'000'000'000;
// Rejected files are retried even if unchanged: a certificate may have become valid, or a file
// readable.
constexpr std::uint64_t retry_every_ns = 30 * check_interval_ns;
constexpr long long file_max_bytes = 1 << 20;

template <auto Free>
struct freed_by {
  template <class T>
  void operator()(T* p) const noexcept {
    Free(p);
  }
};
using bio_ptr = std::unique_ptr<BIO, freed_by<BIO_free>>;
using x509_ptr = std::unique_ptr<X509, freed_by<X509_free>>;
using key_ptr = std::unique_ptr<EVP_PKEY, freed_by<EVP_PKEY_free>>;
using store_ptr = std::unique_ptr<X509_STORE, freed_by<X509_STORE_free>>;
using verify_ptr = std::unique_ptr<X509_STORE_CTX, freed_by<X509_STORE_CTX_free>>;
using names_ptr = std::unique_ptr<GENERAL_NAMES, freed_by<GENERAL_NAMES_free>>;

struct stack_free {
  void operator()(STACK_OF(X509) * s) const noexcept { sk_X509_free(s); }  // not the elements
};
using stack_ptr = std::unique_ptr<STACK_OF(X509), stack_free>;

constexpr const char* renew_hint =
    "issue a new certificate (`blixard certs` creates certificates for testing)";

tl::unexpected<error> refuse(std::string message, std::string hint = {},
                             errc code = errc::invalid_argument) {
  ERR_clear_error();
  return tl::unexpected(make_error(code, std::move(message), std::move(hint)));
}

tl::expected<std::string, error> text_of(const std::string& path, const char* flag) {
  const auto named = std::string(flag) + ": " + path;
  struct stat s {};
  if (::stat(path.c_str(), &s) != 0) return refuse(named + ": " + system_text(), "check the path");
  if (!S_ISREG(s.st_mode) || s.st_size > file_max_bytes)
    return refuse(named + " is not a certificate or key file");
  std::ifstream in(path, std::ios::binary);
  if (!in)
    return refuse(named + ": " + system_text(),
                  "the file must be readable by the user that runs this process");
  return std::string(std::istreambuf_iterator<char>(in), {});
}

/// Returns all certificates in a file, in order. Fails if there is none.
tl::expected<std::vector<x509_ptr>, error> certificates(const std::string& path, const char* flag) {
  const auto text = text_of(path, flag);
  if (!text) return tl::unexpected(text.error());
  const bio_ptr bio{BIO_new_mem_buf(text->data(), static_cast<int>(text->size()))};
  std::vector<x509_ptr> out;
  while (auto* one = PEM_read_bio_X509(bio.get(), nullptr, nullptr, nullptr)) out.emplace_back(one);
  // "No start line" means end of file; any other error means a broken certificate.
  const bool at_end = ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE;
  ERR_clear_error();
  if (out.empty() || !at_end)
    return refuse(std::string(flag) + ": " + path + " contains " +
                      (out.empty() ? "no certificate" : "a certificate that cannot be read"),
                  "a PEM file is expected: -----BEGIN CERTIFICATE-----");
  return out;
}

tl::expected<key_ptr, error> private_key(const std::string& path) {
  const auto text = text_of(path, "tls-key");
  if (!text) return tl::unexpected(text.error());
  const bio_ptr bio{BIO_new_mem_buf(text->data(), static_cast<int>(text->size()))};
  // A server cannot prompt for a passphrase.
  const auto none = [](char*, int, int, void*) { return -1; };
  key_ptr key{PEM_read_bio_PrivateKey(bio.get(), nullptr, none, nullptr)};
  if (!key)
    return refuse("tls-key: " + path + " contains no readable private key",
                  "a PEM file without a passphrase is expected: -----BEGIN PRIVATE KEY-----");
  return key;
}

std::string date_of(const ASN1_TIME* t) {
  std::tm when{};
  char text[32] = "?";
  if (ASN1_TIME_to_tm(t, &when) == 1) std::strftime(text, sizeof text, "%Y-%m-%d %H:%M UTC", &when);
  return text;
}

std::int64_t seconds_of(const ASN1_TIME* t) {
  std::tm when{};
  return ASN1_TIME_to_tm(t, &when) == 1 ? ::timegm(&when) : 0;
}

tl::expected<void, error> check_dates(const X509* c, const std::string& named) {
  if (X509_cmp_current_time(X509_get0_notAfter(c)) < 0)
    return refuse(named + " expired on " + date_of(X509_get0_notAfter(c)), renew_hint,
                  errc::unauthenticated);
  if (X509_cmp_current_time(X509_get0_notBefore(c)) > 0)
    return refuse(named + " is not valid before " + date_of(X509_get0_notBefore(c)),
                  "check this host's clock", errc::unauthenticated);
  return {};
}

/// Verifies the chain for `purpose`, as the remote side will, and returns the verified chain.
tl::expected<std::vector<x509_ptr>, error> check_chain(const tls_files& files, X509_STORE* store,
                                                       const std::vector<x509_ptr>& own,
                                                       int purpose) {
  const stack_ptr rest{sk_X509_new_null()};
  for (std::size_t i = 1; i < own.size(); ++i) sk_X509_push(rest.get(), own[i].get());
  const verify_ptr check{X509_STORE_CTX_new()};
  X509_STORE_CTX_init(check.get(), store, own[0].get(), rest.get());
  X509_STORE_CTX_set_purpose(check.get(), purpose);
  if (X509_verify_cert(check.get()) == 1) {
    const auto* chain = X509_STORE_CTX_get0_chain(check.get());
    std::vector<x509_ptr> out(static_cast<std::size_t>(sk_X509_num(chain)));
    for (std::size_t i = 0; i < out.size(); ++i) {
      out[i].reset(sk_X509_value(chain, static_cast<int>(i)));
      X509_up_ref(out[i].get());
    }
    return out;
  }
  const auto why = X509_STORE_CTX_get_error(check.get());
  if (why == X509_V_ERR_CERT_HAS_EXPIRED)
    return refuse("tls-ca: the CA certificate in " + files.ca + " has expired", renew_hint,
                  errc::unauthenticated);
  return refuse("tls-cert: " + files.cert + " cannot be verified against the CA in " + files.ca +
                    ": " + X509_verify_cert_error_string(why),
                "all nodes and clients of a cluster need certificates from the same CA",
                errc::unauthenticated);
}

tl::expected<certified, error> check_identity(const tls_files& files, X509* own,
                                              std::optional<node_id> self) {
  const auto subject = identity_of(own);
  if (!subject)
    return refuse("tls-cert: " + files.cert + " does not name a node or a client",
                  "the certificate needs exactly one subject alternative name of the form "
                  "URI:blixard://node/ID or "
                  "URI:blixard://client/NAME",
                  errc::unauthenticated);
  if (self && (subject->as != certified::role::node || subject->node != *self))
    return refuse("tls-cert: " + files.cert + " is the certificate of " + to_string(*subject) +
                      ", but this is node " + to_string(*self),
                  "use the certificate of node " + to_string(*self) + ", or correct --id",
                  errc::unauthenticated);
  return *subject;
}

/// Returns true for a cluster's own CA. It signs only node certificates, so a client's certificate
/// cannot be checked against it. A CA from scripts/certs signs both kinds; its name starts with a
/// capital letter.
bool is_cluster_ca(const x509_ptr& authority) {
  std::array<char, 80> name{};
  X509_NAME_get_text_by_NID(X509_get_subject_name(authority.get()), NID_commonName, name.data(),
                            name.size());
  return std::string_view{name.data()}.starts_with("blixard cluster");
}

// ---------------------------------------------------------------- chain verification

/// Replaces X509_verify_cert for the remote side's chain.
using verifier = std::function<bool(X509_STORE_CTX*)>;

/// Installs a verifier. The context owns it, because connections keep an old context alive after a
/// reload.
void verify_with(SSL_CTX* context, verifier how) {
  static const int ex_index = SSL_CTX_get_ex_new_index(
      0, nullptr, nullptr, nullptr, [](void*, void* stored, CRYPTO_EX_DATA*, int, long, void*) {
        delete static_cast<verifier*>(stored);
      });
  auto* stored = new verifier(std::move(how));
  SSL_CTX_set_ex_data(context, ex_index, stored);
  SSL_CTX_set_cert_verify_callback(
      context,
      [](X509_STORE_CTX* check, void* f) { return (*static_cast<verifier*>(f))(check) ? 1 : 0; },
      stored);
}

/// Verifies the chain against `authorities` instead of the context's store.
bool verify_against(X509_STORE_CTX* check, const std::vector<X509*>& authorities) {
  const stack_ptr trusted{sk_X509_new_null()};
  for (auto* a : authorities) sk_X509_push(trusted.get(), a);
  X509_STORE_CTX_set0_trusted_stack(check, trusted.get());
  X509_STORE_CTX_set_flags(check, X509_V_FLAG_PARTIAL_CHAIN);
  const bool ok = X509_verify_cert(check) == 1;
  X509_STORE_CTX_set0_trusted_stack(check, nullptr);
  return ok;
}

/// Verifies node certificates against the context's store, and client certificates against
/// `trusted_for_clients`.
verifier verifier_with_client_cas(std::vector<x509_ptr> trusted_for_clients) {
  const auto stored = std::make_shared<const std::vector<x509_ptr>>(std::move(trusted_for_clients));
  return [stored](X509_STORE_CTX* check) {
    const auto subject = identity_of(X509_STORE_CTX_get0_cert(check));
    if (!subject || subject->as == certified::role::node) return X509_verify_cert(check) == 1;
    std::vector<X509*> authorities(stored->size());
    std::ranges::transform(*stored, authorities.begin(), [](const auto& a) { return a.get(); });
    return verify_against(check, authorities);
  };
}

/// Verifies the chain against the presented certificate whose key matches `authority`. Anyone can
/// present the CA's certificate, so it is accepted only as the trust anchor, never as the node's
/// own certificate.
bool chains_to_authority(X509_STORE_CTX* check, const std::string& authority) {
  const auto* sent = X509_STORE_CTX_get0_untrusted(check);
  std::vector<X509*> named;
  for (int i = 0; i < sk_X509_num(sent); ++i) {
    auto* one = sk_X509_value(sent, i);
    if (X509_cmp(one, X509_STORE_CTX_get0_cert(check)) != 0 &&
        key_of(one).substr(0, token::part_bytes) == authority)
      named.push_back(one);
  }
  if (verify_against(check, named)) return true;
  const auto why = X509_STORE_CTX_get_error(check);
  if (why != X509_V_ERR_CERT_HAS_EXPIRED && why != X509_V_ERR_CERT_NOT_YET_VALID)
    X509_STORE_CTX_set_error(check, X509_V_ERR_CERT_REJECTED);
  return false;
}

/// Configures the context to present the whole chain, including the root, because a client with a
/// token has no CA file.
bool use_certificate_chain(SSL_CTX* context, EVP_PKEY* key, const std::vector<x509_ptr>& own,
                           const std::vector<x509_ptr>& chain) {
  bool ok = SSL_CTX_use_certificate(context, own.front().get()) == 1 &&
            SSL_CTX_use_PrivateKey(context, key) == 1;
  for (std::size_t i = 1; i < own.size(); ++i)
    ok = ok && SSL_CTX_add1_chain_cert(context, own[i].get()) == 1;
  for (const auto& one : chain) {
    const auto is_it = [&](const x509_ptr& c) { return X509_cmp(c.get(), one.get()) == 0; };
    if (std::ranges::none_of(own, is_it))
      ok = ok && SSL_CTX_add1_chain_cert(context, one.get()) == 1;
  }
  return ok;
}

std::shared_ptr<SSL_CTX> new_context() {
  std::shared_ptr<SSL_CTX> out{SSL_CTX_new(TLS_method()), SSL_CTX_free};
  auto* c = out.get();
  SSL_CTX_set_min_proto_version(c, TLS1_3_VERSION);
  SSL_CTX_set_max_proto_version(c, TLS1_3_VERSION);
  // Prefer AES-128: it is sufficient here, and AES-256 costs a third more.
  SSL_CTX_set_ciphersuites(
      c, "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256");
  // The certificate is optional, because a client may send a token in its hello (handshake.hpp).
  SSL_CTX_set_verify(c, SSL_VERIFY_PEER, nullptr);
  // Connections are few and long-lived, so resumption, tickets and early data are disabled.
  SSL_CTX_set_session_cache_mode(c, SSL_SESS_CACHE_OFF);
  SSL_CTX_set_num_tickets(c, 0);
  SSL_CTX_set_options(c, SSL_OP_NO_TICKET);
  SSL_CTX_set_mode(
      c, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER | SSL_MODE_NO_AUTO_CHAIN);
  SSL_CTX_set_max_cert_list(c, 32 * 1024);  // limits unauthenticated input
  return out;
}

}  // namespace

std::optional<certified> identity_of(x509_st* certificate) {
  const names_ptr names{static_cast<GENERAL_NAMES*>(
      X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr))};
  std::vector<std::string> uris;
  for (int i = 0; names && i < sk_GENERAL_NAME_num(names.get()); ++i) {
    const auto* one = sk_GENERAL_NAME_value(names.get(), i);
    if (one->type != GEN_URI) continue;
    const auto* text = one->d.uniformResourceIdentifier;
    uris.emplace_back(reinterpret_cast<const char*>(ASN1_STRING_get0_data(text)),
                      static_cast<std::size_t>(ASN1_STRING_length(text)));
  }
  return identity_among(uris);
}

std::string key_of(x509_st* certificate) {
  unsigned char* der = nullptr;
  const int size = i2d_PUBKEY(X509_get0_pubkey(certificate), &der);
  sha256 hash;
  if (size > 0) hash.add({reinterpret_cast<const char*>(der), static_cast<std::size_t>(size)});
  OPENSSL_free(der);
  return hash.end();
}

std::int64_t expiry_of(x509_st* certificate) { return seconds_of(X509_get0_notAfter(certificate)); }

tl::expected<tls_credentials::loaded, error> tls_credentials::read(const tls_files& files,
                                                                   std::optional<node_id> self) {
  const auto authorities = certificates(files.ca, "tls-ca");
  if (!authorities) return tl::unexpected(authorities.error());
  const auto own = certificates(files.cert, "tls-cert");
  if (!own) return tl::unexpected(own.error());
  const auto key = private_key(files.key);
  if (!key) return tl::unexpected(key.error());
  auto* first = own->front().get();
  if (X509_check_private_key(first, key->get()) != 1)
    return refuse("tls-key: " + files.key + " does not match the certificate in " + files.cert,
                  "use the key that was generated with this certificate");
  if (auto ok = check_dates(first, "tls-cert: the certificate in " + files.cert); !ok)
    return tl::unexpected(ok.error());
  const auto subject = check_identity(files, first, self);
  if (!subject) return tl::unexpected(subject.error());

  auto context = new_context();
  store_ptr store{X509_STORE_new()};
  for (const auto& a : *authorities) X509_STORE_add_cert(store.get(), a.get());
  // Trust the configured CA even if it is an intermediate.
  X509_STORE_set_flags(store.get(), X509_V_FLAG_PARTIAL_CHAIN);
  const bool is_node = subject->as == certified::role::node;
  tl::expected<std::vector<x509_ptr>, error> chain;
  if (is_node || std::ranges::none_of(*authorities, is_cluster_ca))
    chain = check_chain(files, store.get(), *own, X509_PURPOSE_SSL_CLIENT);
  if (!chain) return tl::unexpected(chain.error());
  if (is_node)
    if (auto ok = check_chain(files, store.get(), *own, X509_PURPOSE_SSL_SERVER); !ok)
      return tl::unexpected(ok.error());
  SSL_CTX_set_cert_store(context.get(), store.release());
  auto ca_ends = INT64_MAX;
  for (std::size_t i = 1; i < chain->size(); ++i)
    ca_ends = std::min(ca_ends, expiry_of((*chain)[i].get()));
  const auto chain_ends = std::min(ca_ends, expiry_of(first));
  if (files.of_cluster) {
    tl::expected<std::vector<x509_ptr>, error> client_cas;
    if (!files.clients_ca.empty()) client_cas = certificates(files.clients_ca, "tls-ca");
    if (!client_cas) return tl::unexpected(client_cas.error());
    std::int64_t last = client_cas->empty() ? INT64_MAX : 0;
    for (const auto& ca : *client_cas) last = std::max(last, expiry_of(ca.get()));
    ca_ends = std::min(ca_ends, last);
    verify_with(context.get(), verifier_with_client_cas(std::move(*client_cas)));
  }
  if (!use_certificate_chain(context.get(), key->get(), *own, *chain)) {
    const char* reason = ERR_reason_error_string(ERR_peek_error());
    return refuse(
        "tls-cert: " + files.cert + " cannot be used: " + (reason != nullptr ? reason : "?"),
        "use an ECDSA P-256 key, as `blixard certs` does");
  }
  return loaded{std::move(context),
                *subject,
                chain_ends,
                key_of(first),
                key_of(chain->size() > 1 ? (*chain)[1].get() : first).substr(0, token::part_bytes),
                ca_ends};
}

std::shared_ptr<tls_credentials> tls_credentials::trusting(std::string authority) {
  loaded only;
  only.context = new_context();
  only.authority = std::move(authority);
  verify_with(only.context.get(), [named = only.authority](X509_STORE_CTX* check) {
    return chains_to_authority(check, named);
  });
  return std::shared_ptr<tls_credentials>(new tls_credentials({}, {}, std::move(only), {}));
}

tl::expected<std::shared_ptr<tls_credentials>, error> tls_credentials::load(
    tls_files files, std::optional<node_id> self, event_fn on_event) {
  const auto seen = stat_files(files);
  auto first = read(files, self);
  if (!first) return tl::unexpected(std::move(first.error()));
  return std::shared_ptr<tls_credentials>(
      new tls_credentials(std::move(files), std::move(on_event), std::move(*first), seen));
}

tls_credentials::tls_credentials(tls_files files, event_fn on_event, loaded first,
                                 const stamps& seen)
    : files_(std::move(files)),
      identity_(first.identity),
      on_event_(std::move(on_event)),
      current_(std::move(first)),
      seen_(seen) {}

std::shared_ptr<ssl_ctx_st> tls_credentials::context(std::uint64_t now_ns) {
  if (!is_reloaded_by_owner_) {
    const std::lock_guard guard(files_lock_);
    if (checked_ns_ == 0 || now_ns - checked_ns_ >= check_interval_ns) renew(now_ns);
  }
  const std::lock_guard guard(lock_);
  return current_.context;
}

void tls_credentials::reload(std::uint64_t now_ns) {
  is_reloaded_by_owner_ = true;
  const std::lock_guard guard(files_lock_);
  renew(now_ns);
}

std::int64_t tls_credentials::not_after() const {
  const std::lock_guard guard(lock_);
  return current_.not_after;
}

std::int64_t tls_credentials::ca_not_after() const {
  const std::lock_guard guard(lock_);
  return current_.ca_not_after;
}

std::string tls_credentials::key() const {
  const std::lock_guard guard(lock_);
  return current_.key;
}

std::string tls_credentials::authority() const {
  const std::lock_guard guard(lock_);
  return current_.authority;
}

void tls_credentials::renew(std::uint64_t now_ns) {
  checked_ns_ = now_ns;
  const auto seen = stat_files(files_);
  const bool retries = refused_ns_ != 0 && now_ns - refused_ns_ >= retry_every_ns;
  if (seen == seen_ && !retries) return;
  seen_ = seen;
  const bool is_node = identity_.as == certified::role::node;
  auto fresh = read(files_, is_node ? std::optional{identity_.node} : std::nullopt);
  if (fresh && fresh->identity != identity_)
    fresh = refuse("tls-cert: " + files_.cert + " now belongs to " + to_string(fresh->identity) +
                   " instead of " + to_string(identity_));
  refused_ns_ = fresh ? 0 : now_ns;
  if (const std::lock_guard guard(lock_); fresh) current_ = std::move(*fresh);
  const bool already_reported = !fresh && retries && fresh.error().message == refusal_;
  refusal_ = fresh ? "" : fresh.error().message;
  if (!on_event_ || already_reported) return;
  if (fresh)
    on_event_(true, "new TLS certificates were read from " + files_.cert);
  else
    on_event_(false,
              "the TLS files have changed but cannot be used, so the previous ones stay in use: " +
                  fresh.error().message +
                  (fresh.error().hint.empty() ? "" : " (" + fresh.error().hint + ")"));
}

tls_credentials::stamps tls_credentials::stat_files(const tls_files& files) noexcept {
  stamps out{};
  std::size_t i = 0;
  for (const auto* path : {&files.ca, &files.cert, &files.key, &files.clients_ca}) {
    struct stat s {};
    if (::stat(path->c_str(), &s) == 0)
      out[i] = {static_cast<std::int64_t>(s.st_size), static_cast<std::int64_t>(s.st_ino),
                static_cast<std::int64_t>(s.st_mtim.tv_sec),
                static_cast<std::int64_t>(s.st_mtim.tv_nsec)};
    ++i;
  }
  return out;
}

}  // namespace blixard::net
