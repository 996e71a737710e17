// Tests the DHCP server. A VM always receives its own address, whatever it requests, and other
// clients get no reply.
#include "runtime/network/services/dhcp.hpp"

#include <gtest/gtest.h>

#include <random>

namespace blixard::network {
namespace {

const std::string mac{"\x02\xbb\x0a\x4d\x00\x05", 6};

lease test_lease() {
  return {.mac = mac,
          .address = *parse_ipv4("10.77.0.5"),
          .subnet = *parse_subnet("10.77.0.0/16"),
          .gateway = *parse_ipv4("10.77.0.1"),
          .mtu = 1450,
          .hostname = "web"};
}

/// Builds a guest's DHCP packet with the message type followed by `options`.
std::string dhcp_request(char type, const std::string& options = {},
                         const std::string& from = mac) {
  std::string out{"\x01\x01\x06\x00", 4};
  out += "abcd" + std::string(20, '\0') + from + std::string(10 + 192, '\0') + "\x63\x82\x53\x63";
  return out + std::string{"\x35\x01"} + type + options + "\xff";
}

/// Returns the value of an option in a reply, or "none".
std::string value_of(const std::string& answer, char code) {
  for (std::size_t at = 240; at + 1 < answer.size() && answer[at] != '\xff';
       at += 2 + static_cast<std::uint8_t>(answer[at + 1]))
    if (answer[at] == code) return answer.substr(at + 2, static_cast<std::uint8_t>(answer[at + 1]));
  return "none";
}

TEST(dhcp, offers_and_confirms_the_address_of_the_vm) {
  const auto offered = dhcp_answer(dhcp_request(1), test_lease());
  EXPECT_EQ(value_of(offered, 53), "\x02");
  EXPECT_EQ(offered.substr(4, 4), "abcd") << "the transaction ID is echoed";
  EXPECT_EQ(offered.substr(16, 4), std::string("\x0a\x4d\x00\x05", 4));
  EXPECT_EQ(value_of(offered, 1), std::string("\xff\xff\x00\x00", 4));
  EXPECT_EQ(value_of(offered, 3), std::string("\x0a\x4d\x00\x01", 4));
  EXPECT_EQ(value_of(offered, 12), "web");
  EXPECT_EQ(value_of(offered, 26), "\x05\xaa");
  const std::string wanted{"\x32\x04\x0a\x4d\x00\x05", 6};
  EXPECT_EQ(value_of(dhcp_answer(dhcp_request(3, wanted), test_lease()), 53), "\x05");
}

/// Sets the client address (ciaddr), as a guest does that already has its address. Such a guest's
/// socket receives only packets sent to that address.
std::string from_its_address(std::string packet) {
  return packet.replace(12, 4, std::string{"\x0a\x4d\x00\x05", 4});
}

TEST(dhcp, the_reply_is_addressed_correctly_in_each_client_state) {
  constexpr ipv4 broadcast = 0xFFFFFFFF;
  constexpr ipv4 own = 0x0a4d0005;
  const auto destination_of = [](const std::string& request) {
    return dhcp_destination(request, dhcp_answer(request, test_lease()));
  };
  EXPECT_EQ(destination_of(dhcp_request(1)), broadcast);
  EXPECT_EQ(destination_of(dhcp_request(3, std::string{"\x32\x04\x0a\x4d\x00\x05", 6})), broadcast);
  const auto renewal = from_its_address(dhcp_request(3));
  EXPECT_EQ(destination_of(renewal), own);
  EXPECT_EQ(value_of(dhcp_answer(renewal, test_lease()), 53), "\x05");
  EXPECT_EQ(dhcp_answer(renewal, test_lease()).substr(12, 4), std::string("\x0a\x4d\x00\x05", 4));
  const auto information = from_its_address(dhcp_request(8));
  EXPECT_EQ(destination_of(information), own);
  EXPECT_EQ(value_of(dhcp_answer(information, test_lease()), 51), "none")
      << "the reply to DHCPINFORM has no lease time";
  auto moved = dhcp_request(3);
  moved.replace(12, 4, std::string{"\x0a\x4d\x00\x09", 4});
  EXPECT_EQ(value_of(dhcp_answer(moved, test_lease()), 53), "\x06");
  EXPECT_EQ(destination_of(moved), broadcast) << "a rejection of the wrong address is broadcast";
}

TEST(dhcp, the_client_identifier_is_echoed) {
  const std::string name{"\x3d\x03\xff\x01\x02", 5};
  EXPECT_EQ(value_of(dhcp_answer(dhcp_request(1, name), test_lease()), 61),
            std::string("\xff\x01\x02", 3));
  EXPECT_EQ(value_of(dhcp_answer(dhcp_request(1), test_lease()), 61), "none");
}

TEST(dhcp, a_request_for_another_address_is_rejected) {
  const std::string wanted{"\x32\x04\x0a\x4d\x00\x06", 6};
  const auto refused = dhcp_answer(dhcp_request(3, wanted), test_lease());
  EXPECT_EQ(value_of(refused, 53), "\x06");
  EXPECT_EQ(refused.substr(16, 4), std::string(4, '\0'));
}

TEST(dhcp, ignores_messages_that_need_no_reply_from_this_server) {
  EXPECT_EQ(dhcp_answer(dhcp_request(1, {}, "abcdef"), test_lease()), "")
      << "another hardware address";
  EXPECT_EQ(dhcp_answer(dhcp_request(7), test_lease()), "") << "a release needs no answer";
  const std::string other_server{"\x36\x04\x0a\x00\x00\x01", 6};
  EXPECT_EQ(dhcp_answer(dhcp_request(3, other_server), test_lease()), "");
}

TEST(dhcp, only_the_first_nic_gets_a_default_gateway) {
  auto second = test_lease();
  second.is_first = false;
  EXPECT_EQ(value_of(dhcp_answer(dhcp_request(1), second), 3), "none");
}

TEST(dhcp, garbage_gets_either_no_reply_or_a_complete_one) {
  std::mt19937 random{1};
  const auto good = dhcp_request(3, std::string{"\x32\x04\x0a\x4d\x00\x05", 6});
  for (int i = 0; i < 20'000; ++i) {
    auto bad = good.substr(0, random() % (good.size() + 1));
    for (auto n = random() % 4; n != 0 && !bad.empty(); --n)
      bad[random() % bad.size()] = static_cast<char>(random());
    const auto answer = dhcp_answer(bad, test_lease());
    ASSERT_TRUE(answer.empty() || answer.size() >= 300);
  }
}

}  // namespace
}  // namespace blixard::network
