// Tests parsing DNS queries and building the answers.
#include "runtime/network/services/dns.hpp"

#include <gtest/gtest.h>

#include <random>

namespace blixard::network {
namespace {

std::string dns_question(const std::vector<std::string>& labels, char type = 1) {
  std::string out{"\x12\x34\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00", 12};
  for (const auto& l : labels) out += static_cast<char>(l.size()) + l;
  return out + std::string{"\0\0", 2} + type + std::string{"\0\x01", 2};
}

TEST(dns, a_query_name_is_converted_to_lower_case) {
  const auto q = parse_question(dns_question({"Db", "VM", "internal"}));
  ASSERT_TRUE(q);
  EXPECT_EQ(q->name, "db.vm.internal");
  EXPECT_EQ(q->type, 1);
}

TEST(dns, an_answer_repeats_the_question_and_has_the_addresses) {
  const auto packet = dns_question({"db", "vm", "internal"});
  const auto answer = dns_answer(packet, *parse_question(packet), dns_code::no_error, {0x0a4d0005});
  EXPECT_EQ(answer.substr(0, 8), std::string("\x12\x34\x85\x80\x00\x01\x00\x01", 8));
  EXPECT_EQ(answer.substr(12, packet.size() - 12), packet.substr(12));
  EXPECT_EQ(answer.substr(answer.size() - 6), std::string("\x00\x04\x0a\x4d\x00\x05", 6));
  const auto no_such_name_answer =
      dns_answer(packet, *parse_question(packet), dns_code::no_such_name);
  EXPECT_EQ(no_such_name_answer[3] & 15, 3);
  const auto six = dns_question({"db", "vm", "internal"}, 28);
  EXPECT_EQ(dns_answer(six, *parse_question(six), dns_code::no_error, {1}).substr(6, 2),
            std::string(2, '\0'))
      << "the name exists but has no IPv6 address";
  const auto both =
      dns_answer(six, *parse_question(six), dns_code::no_error, {1}, {*parse_ipv6("fd12::a4d:5")});
  EXPECT_EQ(both.substr(both.size() - 6), std::string("\x00\x00\x0a\x4d\x00\x05", 6));
  EXPECT_EQ(both.substr(6, 2), std::string("\0\x01", 2));
}

/// Appends an EDNS OPT record with the given maximum answer size, version and flags.
std::string with_options(std::string packet, int size_max, char version = 0, char flags = 0) {
  packet[11] = 1;
  packet +=
      std::string{"\0\0\x29", 3} + static_cast<char>(size_max >> 8) + static_cast<char>(size_max);
  return packet + '\0' + version + flags + std::string(3, '\0');
}

TEST(dns, an_edns_query_gets_an_edns_answer) {
  const auto packet = with_options(dns_question({"db", "vm", "internal"}), 4096, 0, '\x80');
  const auto q = parse_question(packet);
  ASSERT_TRUE(q);
  EXPECT_EQ(q->size_max, 4096U);
  const auto answer = dns_answer(packet, *q, dns_code::no_error, {0x0a4d0005});
  EXPECT_EQ(answer.substr(6, 6), std::string("\0\x01\0\0\0\x01", 6));
  EXPECT_EQ(answer.substr(answer.size() - 11), std::string("\0\0\x29\x04\xd0\0\0\x80\0\0\0", 11));
  const auto plain = dns_question({"db", "vm", "internal"});
  EXPECT_EQ(dns_answer(plain, *parse_question(plain), dns_code::no_error)[11], 0)
      << "no OPT record unless the query has one";
  const auto later = with_options(dns_question({"db", "vm", "internal"}), 4096, 1);
  const auto refused = dns_answer(later, *parse_question(later), dns_code::no_error, {1});
  EXPECT_EQ(refused.substr(refused.size() - 6, 2), std::string("\x01\0", 2)) << "BADVERS";
  EXPECT_EQ(refused[7], 0);
}

TEST(dns, an_oversized_answer_is_truncated_so_that_the_client_retries_over_tcp) {
  const auto packet = dns_question({"shop", "example"});
  const auto q = parse_question(packet);
  EXPECT_EQ(truncate_for_udp(std::string(512, 'x'), packet, *q), std::string(512, 'x'));
  const auto truncated = truncate_for_udp(std::string(513, 'x'), packet, *q);
  EXPECT_EQ(truncated.substr(0, 8), std::string("\x12\x34\x83\x80\0\x01\0\0", 8));
  const auto large_query = with_options(packet, 1232);
  EXPECT_EQ(
      truncate_for_udp(std::string(1232, 'x'), large_query, *parse_question(large_query)).size(),
      1232U);
}

TEST(dns, recognises_refusals_that_justify_trying_another_server) {
  const auto with = [](char flags, char code, char answers = 0) {
    return std::string{"\x12\x34"} + flags + code + std::string{"\0\x01\0", 3} + answers +
           std::string(4, '\0');
  };
  EXPECT_TRUE(is_refusal(with('\x81', '\x85')));
  EXPECT_TRUE(is_refusal(with('\x81', '\x82')));
  EXPECT_TRUE(is_refusal(with('\x81', '\x84')));
  EXPECT_TRUE(is_refusal(with('\x81', 0))) << "no answer and no recursion available";
  EXPECT_TRUE(is_refusal("short"));
  EXPECT_FALSE(is_refusal(with('\x81', '\x83'))) << "there is no such name";
  EXPECT_FALSE(is_refusal(with('\x81', '\x80'))) << "the name has no such address";
  EXPECT_FALSE(is_refusal(with('\x83', '\x80'))) << "the answer is truncated";
  EXPECT_FALSE(is_refusal(with('\x81', 0, 1)));
}

TEST(dns, garbage_is_not_parsed_as_a_query) {
  std::mt19937 random{1};
  const auto good = with_options(dns_question({"db", "vm", "internal"}), 4096);
  EXPECT_FALSE(parse_question(good.substr(0, good.size() - 12)));
  EXPECT_FALSE(parse_question(std::string{"\x12\x34\x81\x00\x00\x01", 6} + good.substr(6)))
      << "an answer is not a query";
  for (int i = 0; i < 20'000; ++i) {
    auto bad = good.substr(0, random() % (good.size() + 1));
    for (auto n = random() % 4; n != 0 && !bad.empty(); --n)
      bad[random() % bad.size()] = static_cast<char>(random());
    if (const auto q = parse_question(bad)) {
      ASSERT_LE(q->end, bad.size());
      (void)dns_answer(bad, *q, dns_code::no_error, {1, 2});
      (void)truncate_for_udp(bad, bad, *q);
      (void)is_refusal(bad);
    }
  }
}

}  // namespace
}  // namespace blixard::network
