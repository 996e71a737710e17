// Tests the text form of tokens. A token parses to its original contents however it was pasted, and
// a damaged token is rejected.
#include "runtime/net/tls/token.hpp"

#include <gtest/gtest.h>

#include <cctype>

#include "runtime/base/text/hex.hpp"
#include "runtime/net/transport/handshake.hpp"

namespace blixard::net {
namespace {

token token_with(std::vector<endpoint> addresses) {
  return {token::kind::invitation, "0123456789abcdef", "fedcba9876543210", std::move(addresses)};
}

const std::vector<endpoint> four_addresses{
    {"10.0.0.1", 7001}, {"fd00::2", 65535}, {"::1", 1}, {"255.255.255.255", 256}};

TEST(token, round_trips_its_kind_ca_secret_and_up_to_four_addresses) {
  for (std::ptrdiff_t n = 0; n <= 4; ++n) {
    auto made = token_with({four_addresses.begin(), four_addresses.begin() + n});
    if (n % 2 == 0) made.is = token::kind::token;
    const auto read = token::parse(made.text());
    ASSERT_TRUE(read) << read.error().message;
    EXPECT_EQ(read->is, made.is);
    EXPECT_EQ(read->authority, made.authority);
    EXPECT_EQ(read->secret, made.secret);
    EXPECT_EQ(read->addresses, made.addresses);
  }
}

TEST(token, has_a_stable_text_form) {
  EXPECT_EQ(token_with({{"10.0.0.1", 7001}}).text(),
            "blx1aeidamjsgm2dknrxha4wcytdmrswmztfmrrweyjzha3tmnjugmzdcmakaaaacg2zudbgqwq");
}

TEST(token, omits_host_names_and_a_fifth_address) {
  auto addresses = four_addresses;
  addresses.insert(addresses.begin(), {"host.example", 7001});
  addresses.push_back({"10.0.0.5", 7001});
  EXPECT_EQ(token::parse(token_with(addresses).text()).value().addresses, four_addresses);
  EXPECT_EQ(token::parse(token_with({{"localhost", 7}}).text()).value().addresses.at(0).host,
            "127.0.0.1");
}

TEST(token, parses_despite_whitespace_quotes_upper_case_and_line_breaks) {
  const auto text = token_with(four_addresses).text();
  auto capitals = text;
  for (auto& c : capitals) c = static_cast<char>(std::toupper(c));
  for (const auto& pasted :
       {capitals, " \t" + text + "\r\n", "'" + text + "'", "\"" + text + "\"", "`" + text + "`",
        "\u201c" + text + "\u201d\u00a0", text.substr(0, 70) + "\n  " + text.substr(70)})
    EXPECT_EQ(token::parse(pasted).value().text(), text);
}

TEST(token, reports_truncation_at_any_length) {
  const auto text = token_with(four_addresses).text();
  for (std::size_t n = 1; n < text.size(); ++n) {
    const auto read = token::parse(text.substr(0, n));
    ASSERT_FALSE(read) << n;
    EXPECT_EQ(read.error().message,
              "the token is truncated: it ends after " + std::to_string(n) + " characters");
    EXPECT_FALSE(token::parse(text.substr(n))) << n;
  }
  EXPECT_EQ(token::parse("").error().message, "this is not a token: a token starts with blx1");
  EXPECT_EQ(token::parse(text + "a").error().message, "the token is too long");
}

TEST(token, with_one_wrong_character_is_rejected_and_not_echoed_in_the_error) {
  const auto text = token_with({{"10.0.0.1", 7001}, {"::1", 7002}}).text();
  for (std::size_t at = 0; at < text.size(); ++at)
    for (int byte = 0; byte < 256; ++byte) {
      if (std::tolower(byte) == text[at]) continue;
      auto wrong = text;
      wrong[at] = static_cast<char>(byte);
      const auto read = token::parse(wrong);
      ASSERT_FALSE(read) << at << " " << byte;
      ASSERT_EQ(read.error().code, errc::invalid_argument);
      ASSERT_EQ(read.error().message.find(wrong.substr(40, 8)), std::string::npos);
    }
}

TEST(token, of_an_unknown_kind_suggests_an_update) {
  auto later = token_with({});
  later.is = static_cast<token::kind>(3);
  EXPECT_EQ(token::parse(later.text()).error().hint, "update Blixard on this host");
}

TEST(token, secrets_differ_and_their_hash_is_sha256) {
  EXPECT_EQ(generate_secret().size(), token::part_bytes);
  EXPECT_NE(generate_secret(), generate_secret());
  EXPECT_EQ(hex_encode(hash_of_secret("abc")),
            "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
}

TEST(token, counts_only_in_the_hello_of_a_client) {
  hello h;
  EXPECT_FALSE(has_token(h));
  h.token = generate_secret();
  EXPECT_TRUE(has_token(decode_hello(encode_hello(h)->body().bytes()).value()));
  h.role = peer_role::peer;
  EXPECT_FALSE(has_token(h));
  h.role = peer_role::client;
  h.token.pop_back();
  EXPECT_FALSE(has_token(h));
}

}  // namespace
}  // namespace blixard::net
