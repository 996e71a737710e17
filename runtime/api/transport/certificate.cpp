#include "runtime/api/transport/certificate.hpp"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>

#include <utility>

namespace blixard::api {
namespace {

struct free_certificates {
  void operator()(STACK_OF(X509) * all) const noexcept { sk_X509_pop_free(all, X509_free); }
};
using certificate_list = std::unique_ptr<STACK_OF(X509), free_certificates>;

std::unique_ptr<BIO, decltype(&BIO_free)> reader_of(const std::string& text) {
  return {BIO_new_mem_buf(text.c_str(), static_cast<int>(text.size())), BIO_free};
}

certificate_list parse_certificates(const std::string& text) {
  const auto from = reader_of(text);
  certificate_list out{sk_X509_new_null()};
  while (auto* one = PEM_read_bio_X509(from.get(), nullptr, nullptr, nullptr))
    sk_X509_push(out.get(), one);
  return out;
}

}  // namespace

struct web_certificate::parsed {
  std::unique_ptr<X509, decltype(&X509_free)> server_certificate{nullptr, X509_free};
  std::unique_ptr<EVP_PKEY, decltype(&EVP_PKEY_free)> key{nullptr, EVP_PKEY_free};
  certificate_list intermediates;
  certificate_list client_cas;
};

web_certificate::web_certificate(read_fn read) : read_(std::move(read)) {}

web_certificate::~web_certificate() = default;

tl::expected<void, error> web_certificate::renew() {
  auto texts = read_();
  if (!texts) return tl::unexpected(std::move(texts.error()));
  if (parsed_ && *texts == texts_) return {};
  auto fresh = std::make_unique<parsed>();
  fresh->client_cas = parse_certificates(texts->client_cas);
  fresh->intermediates = parse_certificates(texts->chain);
  fresh->server_certificate.reset(sk_X509_shift(fresh->intermediates.get()));
  const auto no_pass_phrase = [](char*, int, int, void*) { return -1; };
  fresh->key.reset(
      PEM_read_bio_PrivateKey(reader_of(texts->key).get(), nullptr, no_pass_phrase, nullptr));
  const bool key_matches =
      fresh->server_certificate && fresh->key &&
      X509_check_private_key(fresh->server_certificate.get(), fresh->key.get()) == 1;
  ERR_clear_error();
  if (!key_matches && !(texts->chain.empty() && texts->key.empty()))
    return tl::unexpected(
        make_error(errc::invalid_argument,
                   !fresh->server_certificate ? "http-cert contains no certificate"
                   : !fresh->key              ? "http-key contains no readable private key"
                                 : "http-key does not match the certificate in http-cert",
                   "both must be PEM files, and the key must not have a passphrase"));
  texts_ = std::move(*texts);
  parsed_ = std::move(fresh);
  return {};
}

void web_certificate::install_on(ssl_st* connection) const {
  if (!parsed_) return;
  if (parsed_->server_certificate) {
    SSL_certs_clear(connection);
    SSL_use_cert_and_key(connection, parsed_->server_certificate.get(), parsed_->key.get(),
                         parsed_->intermediates.get(), 1);
  }
  for (int i = 0; i < sk_X509_num(parsed_->client_cas.get()); ++i)
    SSL_add_client_CA(connection, sk_X509_value(parsed_->client_cas.get(), i));
  ERR_clear_error();
}

}  // namespace blixard::api
