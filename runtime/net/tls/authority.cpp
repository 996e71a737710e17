#include "runtime/net/tls/authority.hpp"

#include <openssl/bio.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include <array>
#include <memory>
#include <utility>

#include "messages/check.hpp"
#include "runtime/base/os/entropy.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/sha256.hpp"
#include "runtime/net/tls/tls_credentials.hpp"
#include "runtime/net/tls/token.hpp"

namespace blixard::net {
namespace {

using owned_bio = std::unique_ptr<BIO, decltype(&BIO_free)>;
using owned_key = std::unique_ptr<EVP_PKEY, decltype(&EVP_PKEY_free)>;
using owned_certificate = std::unique_ptr<X509, decltype(&X509_free)>;

tl::unexpected<error> unusable(std::string why) {
  ERR_clear_error();
  return tl::unexpected(make_error(errc::invalid_argument, std::move(why)));
}

owned_bio reader_of(std::string_view text) {
  return {BIO_new_mem_buf(text.empty() ? "" : text.data(), static_cast<int>(text.size())),
          BIO_free};
}

template <class Write>  // int(BIO*)
std::string written_by(const Write& write) {
  const owned_bio bio{BIO_new(BIO_s_mem()), BIO_free};
  CHECK(bio && write(bio.get()) == 1);
  char* bytes = nullptr;
  const auto size = BIO_get_mem_data(bio.get(), &bytes);
  return {bytes, static_cast<std::size_t>(size)};
}

std::string pem_of(const X509* certificate) {
  return written_by([&](BIO* to) { return PEM_write_bio_X509(to, certificate); });
}

std::string pem_of(const EVP_PKEY* key) {
  return written_by([&](BIO* to) {
    return PEM_write_bio_PrivateKey(to, key, nullptr, nullptr, 0, nullptr, nullptr);
  });
}

std::string der_of(const EVP_PKEY* key) {
  return written_by([&](BIO* to) { return i2d_PUBKEY_bio(to, key); });
}

/// Returns null if the text contains no readable private key.
owned_key parse_private_key(std::string_view text) {
  const auto no_pass_phrase = [](char*, int, int, void*) { return -1; };
  owned_key out{PEM_read_bio_PrivateKey(reader_of(text).get(), nullptr, no_pass_phrase, nullptr),
                EVP_PKEY_free};
  ERR_clear_error();
  return out;
}

std::vector<owned_certificate> parse_certificates(std::string_view text) {
  const auto bio = reader_of(text);
  std::vector<owned_certificate> out;
  while (auto* one = PEM_read_bio_X509(bio.get(), nullptr, nullptr, nullptr))
    out.emplace_back(one, X509_free);
  ERR_clear_error();
  return out;
}

bool is_p256(const EVP_PKEY* key) {
  std::array<char, 32> group{};
  return EVP_PKEY_get_group_name(key, group.data(), group.size(), nullptr) == 1 &&
         std::string_view{group.data()} == "prime256v1";
}

struct holder {
  std::string name;
  EVP_PKEY* key = nullptr;
  std::vector<std::pair<int, std::string>> extensions;
};

holder as_authority(EVP_PKEY* key) {
  return {"blixard cluster " + hex_encode(hash_of_key(der_of(key)).substr(0, 8)),
          key,
          {{NID_basic_constraints, "critical,CA:TRUE"}, {NID_key_usage, "critical,keyCertSign"}}};
}

holder as_node(node_id node, EVP_PKEY* key) {
  return {"blixard node " + to_string(node),
          key,
          {{NID_basic_constraints, "critical,CA:FALSE"},
           {NID_key_usage, "critical,digitalSignature"},
           {NID_ext_key_usage, "serverAuth,clientAuth"},
           {NID_subject_alt_name, "URI:blixard://node/" + to_string(node)}}};
}

/// Signs a certificate. `issuer` is null for a self-signed one.
tl::expected<std::string, error> sign_certificate(holder subject, X509* issuer,
                                                  EVP_PKEY* signing_key) {
  const owned_certificate certificate{X509_new(), X509_free};
  auto* c = certificate.get();
  if (issuer == nullptr) issuer = c;
  const auto* name = reinterpret_cast<const unsigned char*>(subject.name.c_str());
  bool ok = X509_set_version(c, X509_VERSION_3) == 1 &&
            ASN1_INTEGER_set_uint64(X509_get_serialNumber(c), random_bits() | 1U) == 1 &&
            ASN1_TIME_set_string_X509(X509_getm_notBefore(c), "19700101000000Z") == 1 &&
            ASN1_TIME_set_string_X509(X509_getm_notAfter(c), "99991231235959Z") == 1 &&
            X509_NAME_add_entry_by_txt(X509_get_subject_name(c), "CN", MBSTRING_ASC, name, -1, -1,
                                       0) == 1 &&
            X509_set_issuer_name(c, X509_get_subject_name(issuer)) == 1 &&
            X509_set_pubkey(c, subject.key) == 1;
  subject.extensions.emplace_back(NID_subject_key_identifier, "hash");
  if (issuer != c) subject.extensions.emplace_back(NID_authority_key_identifier, "keyid");
  X509V3_CTX context{};
  X509V3_set_ctx(&context, issuer, c, nullptr, nullptr, 0);
  for (const auto& [kind, value] : subject.extensions) {
    auto* extension = X509V3_EXT_conf_nid(nullptr, &context, kind, value.c_str());
    ok = ok && extension != nullptr && X509_add_ext(c, extension, -1) == 1;
    X509_EXTENSION_free(extension);
  }
  if (!ok || X509_sign(c, signing_key, EVP_sha256()) <= 0)
    return unusable("OpenSSL cannot sign a certificate for " + subject.name);
  return pem_of(c);
}

/// Signs a certificate and appends the chain of `by`.
tl::expected<std::string, error> signed_by(const authority& by, holder subject) {
  const auto key = parse_private_key(by.key);
  const auto chain = parse_certificates(by.chain);
  if (!key || chain.empty()) return unusable("the CA key or certificate is damaged");
  return sign_certificate(std::move(subject), chain.front().get(), key.get())
      .map([&](const auto& own) { return own + by.chain; });
}

}  // namespace

std::string new_key() {
  const owned_key key{EVP_PKEY_Q_keygen(nullptr, nullptr, "EC", "P-256"), EVP_PKEY_free};
  CHECK(key != nullptr);
  return pem_of(key.get());
}

tl::expected<std::string, error> public_key_der(std::string_view key) {
  const auto parsed_key = parse_private_key(key);
  if (!parsed_key) return unusable("no private key found");
  return der_of(parsed_key.get());
}

std::string hash_of_key(std::string_view public_key) {
  sha256 hash;
  hash.add(public_key);
  return hash.end();
}

std::vector<std::string> certificates_in(std::string_view text) {
  const auto all = parse_certificates(text);
  std::vector<std::string> out;
  out.reserve(all.size());
  for (const auto& one : all) out.push_back(pem_of(one.get()));
  return out;
}

std::vector<std::string> authorities_in(std::string_view text) {
  const auto all = parse_certificates(text);
  std::vector<std::string> out;
  out.reserve(all.size());
  for (const auto& one : all) out.push_back(key_of(one.get()).substr(0, token::part_bytes));
  return out;
}

tl::expected<authority, error> authority::first(const std::string& key) {
  const auto own = parse_private_key(key);
  if (!own) return unusable("a CA requires a private key");
  return sign_certificate(as_authority(own.get()), nullptr, own.get()).map([&](const auto& alone) {
    return authority{key, alone};
  });
}

tl::expected<authority, error> authority::next(const std::string& next_key) const {
  const auto own = parse_private_key(next_key);
  if (!own) return unusable("a CA requires a private key");
  return signed_by(*this, as_authority(own.get())).map([&](const auto& longer) {
    return authority{next_key, longer};
  });
}

tl::expected<authority, error> authority::parse(std::string_view text) {
  const auto key = parse_private_key(text);
  const auto all = parse_certificates(text);
  if (!key || all.empty() || X509_check_private_key(all.front().get(), key.get()) != 1)
    return unusable("no matching CA key and certificate found");
  authority out{pem_of(key.get()), {}};
  for (const auto& one : all) out.chain += pem_of(one.get());
  return out;
}

tl::expected<std::string, error> authority::certify(node_id node,
                                                    std::string_view public_key) const {
  const owned_key parsed_key{d2i_PUBKEY_bio(reader_of(public_key).get(), nullptr), EVP_PKEY_free};
  // Require the canonical encoding; any other would not match the hash recorded in the state.
  if (!parsed_key || !is_p256(parsed_key.get()) || der_of(parsed_key.get()) != public_key)
    return unusable("a node's public key must be ECDSA P-256");
  return signed_by(*this, as_node(node, parsed_key.get()));
}

tl::expected<std::string, error> authority::certify_host(const std::vector<std::string>& names,
                                                         std::string_view public_key) const {
  const owned_key parsed_key{d2i_PUBKEY_bio(reader_of(public_key).get(), nullptr), EVP_PKEY_free};
  if (!parsed_key) return unusable("a host certificate requires a public key");
  std::string all;
  for (const auto& name : names) {
    const bool is_address = name.find(':') != std::string::npos ||
                            name.find_first_not_of("0123456789.") == std::string::npos;
    all += (all.empty() ? "" : ",") + std::string(is_address ? "IP:" : "DNS:") + name;
  }
  return signed_by(*this, {"blixard host",
                           parsed_key.get(),
                           {{NID_basic_constraints, "critical,CA:FALSE"},
                            {NID_key_usage, "critical,digitalSignature"},
                            {NID_ext_key_usage, "serverAuth"},
                            {NID_subject_alt_name, all}}});
}

bool authority::has_certified(std::string_view text, node_id node,
                              std::string_view public_key) const {
  const auto all = parse_certificates(text);
  if (all.size() < 2) return false;
  auto* own = all.front().get();
  const bool ok = text == pem_of(own) + chain &&
                  identity_of(own) == certified{certified::role::node, node, {}} &&
                  X509_verify(own, X509_get0_pubkey(all[1].get())) == 1 &&
                  key_of(own) == hash_of_key(public_key);
  ERR_clear_error();
  return ok;
}

}  // namespace blixard::net
