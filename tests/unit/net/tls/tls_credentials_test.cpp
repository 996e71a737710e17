// Tests TLS credentials: the identity that a certificate carries, the errors for invalid files, and
// the reloading of renewed files.
#include <gtest/gtest.h>

#include <tuple>

#include "tests/unit/net/tls_fixture.hpp"

namespace blixard::net {
namespace {

using namespace test;

constexpr std::uint64_t s = 1'000'000'000;

TEST(tls_identity, is_a_node_id_or_the_name_of_a_client_and_nothing_else) {
  const auto node = parse_identity("blixard://node/18446744073709551615");
  ASSERT_TRUE(node);
  EXPECT_EQ(node->as, certified::role::node);
  EXPECT_EQ(node->node, node_id{UINT64_MAX});
  EXPECT_EQ(to_string(*node), "node 18446744073709551615");
  const auto client = parse_identity("blixard://client/ops-1");
  ASSERT_TRUE(client);
  EXPECT_EQ(client->as, certified::role::client);
  EXPECT_EQ(to_string(*client), "client ops-1");
  for (const auto* text :
       {"", "blixard://", "blixard://node/", "blixard://node/0", "blixard://node/01",
        "blixard://node/+1", "blixard://node/ 1", "blixard://node/1/", "blixard://node/1k",
        "blixard://node/18446744073709551616", "blixard://node/x", "blixard://nodes/1",
        "BLIXARD://node/1", "http://node/1", "blixard://client/", "blixard://client/Ops",
        "blixard://client/a b", "blixard://client/-a", "blixard://root/1"})
    EXPECT_EQ(parse_identity(text), std::nullopt) << text;
}

/// Returns the identity of a certificate whose URI is exactly these bytes.
std::optional<certified> named_by(const std::string& uri) {
  const std::shared_ptr<X509> certificate{X509_new(), X509_free};
  const std::shared_ptr<GENERAL_NAMES> names{GENERAL_NAMES_new(), GENERAL_NAMES_free};
  auto* text = ASN1_IA5STRING_new();
  ASN1_STRING_set(text, uri.data(), static_cast<int>(uri.size()));
  auto* name = GENERAL_NAME_new();
  GENERAL_NAME_set0_value(name, GEN_URI, text);
  sk_GENERAL_NAME_push(names.get(), name);
  EXPECT_EQ(X509_add1_ext_i2d(certificate.get(), NID_subject_alt_name, names.get(), 0, 0), 1);
  return identity_of(certificate.get());
}

TEST(tls_identity, no_special_byte_lets_one_name_pass_for_another) {
  const std::string client = "blixard://client/";
  for (int byte = 0; byte < 256; ++byte) {
    const std::string c(1, static_cast<char>(byte));
    const bool is_digit = byte >= '0' && byte <= '9';
    const bool is_plain = is_digit || (byte >= 'a' && byte <= 'z');
    for (const auto& name : {c, c + "ops", "ops" + c, "ops" + c + "x"}) {
      const auto who = named_by(client + name);
      ASSERT_EQ(who.has_value(), is_plain || name == "ops-x") << byte;
      EXPECT_EQ(who ? who->name : name, name);
    }
    EXPECT_EQ(named_by("blixard://node/1" + c).has_value(), is_digit) << byte;
  }
  for (const auto* name : {"%6fps", "ops/../root", "../node/1", "\u043eps", "ops\u200b"})
    EXPECT_EQ(named_by(client + name), std::nullopt) << name;
  EXPECT_EQ(named_by(client + std::string(63, 'a')).value().name, std::string(63, 'a'));
  EXPECT_EQ(named_by(client + std::string(64, 'a')), std::nullopt);
}

TEST(tls_identity, requires_exactly_one_blixard_uri) {
  const auto among = [](std::vector<std::string> uris) { return identity_among(uris); };
  EXPECT_EQ(among({}), std::nullopt);
  EXPECT_EQ(among({"https://example.org"}), std::nullopt);
  EXPECT_EQ(among({"https://example.org", "blixard://node/3"}), parse_identity("blixard://node/3"));
  EXPECT_EQ(among({"blixard://node/3", "blixard://client/a"}), std::nullopt);
  EXPECT_EQ(among({"blixard://node/3", "blixard://node/3"}), std::nullopt);
  EXPECT_EQ(among({"blixard://node/3", "blixard://?"}), std::nullopt);
}

TEST(tls_credentials, valid_files_are_loaded_with_their_identity) {
  const test_authority ca;
  const files f;
  const auto got = tls_credentials::load(f.put(ca, ca.node(2)), node_id{2});
  ASSERT_TRUE(got) << got.error().message;
  EXPECT_EQ((*got)->identity(), *parse_identity("blixard://node/2"));
  EXPECT_NE((*got)->context(0), nullptr);
  EXPECT_GT((*got)->not_after(), 0);
}

TEST(tls_credentials, a_file_with_two_authorities_trusts_both) {
  const test_authority old_one, new_one;
  const files f;
  for (const auto* of : {&old_one, &new_one}) {
    auto where = f.put(old_one, of->node(2));
    f.write("ca.pem", old_one.pem() + new_one.pem());
    const auto got = tls_credentials::load(where, node_id{2});
    EXPECT_TRUE(got) << got.error().message;
  }
}

TEST(tls_credentials, a_certificate_expires_with_its_own_ca_at_the_latest) {
  const test_authority old_one{{.uris = {}, .to_s = 2 * day_s}, "old"};
  const test_authority new_one{{.uris = {}, .to_s = 900 * day_s}, "new"};
  const files f;
  for (const auto* ca : {&old_one, &new_one}) {
    const auto own = ca->issue({.uris = {"blixard://node/2"}, .to_s = 365 * day_s});
    const auto where = f.put(*ca, own);
    f.write("ca.pem", old_one.pem() + new_one.pem());
    const auto got = tls_credentials::load(where, node_id{2}).value();
    EXPECT_EQ(got->ca_not_after(), expiry_of(ca->certificate()));
    EXPECT_EQ(got->not_after(),
              expiry_of(ca == &old_one ? ca->certificate() : own.certificate.get()));
  }
}

TEST(tls_credentials, an_intermediate_ca_is_trusted_without_its_root) {
  const test_authority root;
  const test_authority issuing{&root};
  const files f;
  const auto got = tls_credentials::load(f.put(issuing, issuing.node(2)), node_id{2});
  EXPECT_TRUE(got) << got.error().message;
}

TEST(tls_credentials, errors_name_the_bad_file_and_give_a_hint) {
  const test_authority ca, other;
  const auto good = ca.node(2);
  const auto expired =
      ca.issue({.uris = {"blixard://node/2"}, .from_s = -3 * day_s, .to_s = -day_s});
  const auto early = ca.issue({.uris = {"blixard://node/2"}, .from_s = day_s, .to_s = 2 * day_s});
  const auto for_clients = ca.issue({.uris = {"blixard://node/2"}, .use = "clientAuth"});
  const test_authority expired_ca{{.uris = {}, .from_s = -3 * day_s, .to_s = -day_s}};
  const auto of_expired_ca = expired_ca.node(2);
  const auto ca_pem = ca.pem();
  struct row {
    const char* what;
    std::string ca, cert, key;  // "-" means that the file is missing
    errc code;
    const char* message;
    const char* hint;
  };
  const auto wrong = errc::invalid_argument, unfit = errc::unauthenticated;
  const auto cert_of = [](const issued& i) { return i.certificate_pem(); };
  const row rows[] = {
      {"no authority", "-", cert_of(good), good.key_pem(), wrong, "ca.pem: No such file", "path"},
      {"no certificate", ca_pem, "-", good.key_pem(), wrong, "own.pem: No such file", "path"},
      {"no key", ca_pem, cert_of(good), "-", wrong, "own.key: No such file", "path"},
      {"empty", ca_pem, "", good.key_pem(), wrong, "own.pem contains no certificate", "PEM"},
      {"a key as certificate", ca_pem, good.key_pem(), good.key_pem(), wrong,
       "own.pem contains no certificate", "PEM"},
      {"broken", cert_of(good).substr(0, 200) + "\n-----END CERTIFICATE-----\n", cert_of(good),
       good.key_pem(), wrong, "ca.pem contains no certificate", "PEM"},
      {"a certificate as key", ca_pem, cert_of(good), cert_of(good), wrong,
       "own.key contains no readable private key", "passphrase"},
      {"another key", ca_pem, cert_of(good), expired.key_pem(), wrong,
       "does not match the certificate in", "generated with this certificate"},
      {"expired", ca_pem, cert_of(expired), expired.key_pem(), unfit, "own.pem expired on 20",
       "issue a new certificate"},
      {"too early", ca_pem, cert_of(early), early.key_pem(), unfit, "not valid before 20", "clock"},
      {"other authority", other.pem(), cert_of(good), good.key_pem(), unfit,
       "cannot be verified against the CA", "the same CA"},
      {"expired authority", expired_ca.pem(), cert_of(of_expired_ca), of_expired_ca.key_pem(),
       unfit, "CA certificate in", "issue a new certificate"},
      {"not for servers", ca_pem, cert_of(for_clients), for_clients.key_pem(), unfit,
       "unsuitable certificate purpose", "the same CA"},
  };
  for (const auto& r : rows) {
    const files f;
    const auto put = [&f](const char* name, const std::string& text) {
      return text == "-" ? f.path(name) : f.write(name, text);
    };
    const auto got = tls_credentials::load(
        {put("ca.pem", r.ca), put("own.pem", r.cert), put("own.key", r.key)}, node_id{2});
    ASSERT_FALSE(got) << r.what;
    EXPECT_EQ(got.error().code, r.code) << r.what;
    EXPECT_NE(got.error().message.find(r.message), std::string::npos)
        << r.what << ": " << got.error().message;
    EXPECT_NE(got.error().hint.find(r.hint), std::string::npos)
        << r.what << ": " << got.error().hint;
  }
}

TEST(tls_credentials, a_node_refuses_a_certificate_with_another_identity) {
  const test_authority ca;
  const std::tuple<issued, const char*> rows[] = {
      {ca.node(3), "is the certificate of node 3, but this is node 2"},
      {ca.client("ops"), "is the certificate of client ops, but this is node 2"},
      {ca.issue({}), "does not name a node or a client"},
      {ca.issue({.uris = {"blixard://node/2", "blixard://node/3"}}),
       "does not name a node or a client"}};
  for (const auto& [own, message] : rows) {
    const files f;
    const auto got = tls_credentials::load(f.put(ca, own), node_id{2});
    ASSERT_FALSE(got);
    EXPECT_EQ(got.error().code, errc::unauthenticated);
    EXPECT_NE(got.error().message.find(message), std::string::npos) << got.error().message;
  }
}

struct events {
  std::vector<std::pair<bool, std::string>> lines;
  tls_credentials::event_fn fn() {
    return [this](bool ok, const std::string& line) { lines.emplace_back(ok, line); };
  }
};

TEST(tls_credentials, new_files_are_loaded_at_the_next_check_at_most_once_a_second) {
  const test_authority ca;
  const files f;
  events reported;
  auto got = *tls_credentials::load(f.put(ca, ca.node(2)), node_id{2}, reported.fn());
  const auto first = got->context(1 * s);
  EXPECT_EQ(got->context(3 * s), first);
  f.put(ca, ca.node(2));
  EXPECT_EQ(got->context(3 * s + 999'999'999), first)
      << "the files were checked more than once a second";
  const auto second = got->context(4 * s);
  EXPECT_NE(second, first);
  EXPECT_EQ(got->context(6 * s), second);
  ASSERT_EQ(reported.lines.size(), 1u);
  EXPECT_TRUE(reported.lines[0].first) << reported.lines[0].second;
}

TEST(tls_credentials, invalid_new_files_are_reported_once_and_the_old_ones_stay_in_use) {
  const test_authority ca;
  const files f;
  events reported;
  auto got = *tls_credentials::load(f.put(ca, ca.node(2)), node_id{2}, reported.fn());
  const auto first = got->context(1 * s);
  f.write("own.pem", "nonsense");
  EXPECT_EQ(got->context(3 * s), first);
  EXPECT_EQ(got->context(5 * s), first);
  ASSERT_EQ(reported.lines.size(), 1u);
  EXPECT_FALSE(reported.lines[0].first);
  EXPECT_NE(reported.lines[0].second.find("own.pem contains no certificate"), std::string::npos);
  f.put(ca, ca.node(3));  // valid files, but for another node
  EXPECT_EQ(got->context(7 * s), first);
  ASSERT_EQ(reported.lines.size(), 2u);
  EXPECT_NE(reported.lines[1].second.find("certificate of node 3"), std::string::npos)
      << reported.lines[1].second;
  f.put(ca, ca.node(2));
  EXPECT_NE(got->context(9 * s), first) << "valid files are loaded after invalid ones";
}

TEST(tls_credentials, rejected_files_are_retried_but_reported_only_once) {
  const test_authority ca;
  const files f;
  events reported;
  auto got = *tls_credentials::load(f.put(ca, ca.node(2)), node_id{2}, reported.fn());
  const auto first = got->context(1 * s);
  const auto next = ca.node(2);
  f.put(ca, next);
  const auto good = next.certificate_pem();
  const auto cert = f.write("own.pem", std::string(good.size(), '?'));
  const auto stamp = std::filesystem::last_write_time(cert);
  EXPECT_EQ(got->context(3 * s), first);
  EXPECT_EQ(got->context(40 * s), first);
  EXPECT_EQ(reported.lines.size(), 1u) << "the same error is reported only once";
  // The files become valid while their size and timestamp stay the same, as when a certificate's
  // validity period begins.
  std::ofstream{cert, std::ios::binary} << good;
  std::filesystem::last_write_time(cert, stamp);
  EXPECT_EQ(got->context(50 * s), first);
  EXPECT_NE(got->context(71 * s), first);
  ASSERT_EQ(reported.lines.size(), 2u);
  EXPECT_TRUE(reported.lines[1].first) << reported.lines[1].second;
}

}  // namespace
}  // namespace blixard::net
