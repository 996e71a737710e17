// Tests the DHCPv6 server and router advertisements. A VM always receives its own address, whatever
// it requests.
#include "runtime/network/services/dhcp6.hpp"

#include <gmock/gmock.h>

#include <random>

namespace blixard::network {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;

const ipv6 vm_address = *parse_ipv6("fd12::a4d:5");
const std::string bytes{reinterpret_cast<const char*>(vm_address.data()), vm_address.size()};
const std::string client{"\0\x01\0\x02me", 6};
const std::string addresses = std::string{"\0\x03\0\x0c", 4} + "abcd" + std::string(8, '\0');

std::string dhcp6_request(char kind, const std::string& options) {
  return kind + ("xyz" + options);
}

TEST(dhcp6, offers_and_confirms_the_address_of_the_vm) {
  const auto offered = dhcp6_answer(dhcp6_request(1, client + addresses), vm_address);
  EXPECT_EQ(offered.substr(0, 4), "\x02xyz");
  EXPECT_THAT(offered, HasSubstr(client));
  EXPECT_THAT(offered, HasSubstr(std::string{"\0\x03\0\x28", 4} + "abcd"));
  EXPECT_THAT(offered, HasSubstr(std::string{"\0\x05\0\x18", 4} + bytes));
  const auto server = offered.substr(4 + client.size(), 14);
  const auto given = dhcp6_answer(dhcp6_request(3, client + server + addresses), vm_address);
  EXPECT_EQ(given.substr(0, 4), "\x07xyz");
  EXPECT_THAT(given, HasSubstr(bytes));
  const std::string rapid_commit{"\0\x0e\0\0", 4};
  EXPECT_EQ(dhcp6_answer(dhcp6_request(1, client + rapid_commit + addresses), vm_address)[0], 7);
}

TEST(dhcp6, an_address_from_another_link_is_not_confirmed) {
  const std::string status_success{"\0\x0d\0\x02\0\0", 6};
  const std::string status_not_on_link{"\0\x0d\0\x02\0\x04", 6};
  EXPECT_THAT(dhcp6_answer(dhcp6_request(4, client + addresses + bytes), vm_address),
              HasSubstr(status_success));
  EXPECT_THAT(dhcp6_answer(dhcp6_request(4, client + addresses), vm_address),
              HasSubstr(status_not_on_link));
}

TEST(dhcp6, ignores_messages_that_are_not_requests_to_this_server) {
  const std::string other_server{"\0\x02\0\x02us", 6};
  EXPECT_EQ(dhcp6_answer(dhcp6_request(3, client + other_server + addresses), vm_address), "");
  EXPECT_EQ(dhcp6_answer(dhcp6_request(1, addresses), vm_address), "") << "no client ID";
  EXPECT_EQ(dhcp6_answer(dhcp6_request(7, client), vm_address), "") << "a reply is not a request";
  EXPECT_THAT(dhcp6_answer(dhcp6_request(11, ""), vm_address), Not(HasSubstr(bytes)));
}

TEST(dhcp6, survives_garbage) {
  std::mt19937 random{7};
  const auto good = dhcp6_request(1, client + addresses);
  for (int i = 0; i < 20'000; ++i) {
    auto bad = good.substr(0, random() % (good.size() + 1));
    if (!bad.empty()) bad[random() % bad.size()] = static_cast<char>(random());
    (void)dhcp6_answer(bad, vm_address);
  }
}

TEST(router_advertisements, has_the_expected_fields_and_routes) {
  const auto advertisement = router_advertisement("abcdef", 1440);
  EXPECT_EQ(advertisement.size(), 32U);
  EXPECT_THAT(advertisement, HasSubstr("\x01\x01"
                                       "abcdef"));
  EXPECT_EQ(advertisement.substr(30), "\x05\xa0");
  EXPECT_NE(advertisement.substr(6, 2), std::string(2, '\0')) << "advertises a default route";
  const auto only = router_advertisement("abcdef", 1440, subnet6{.first = vm_address, .bits = 120});
  EXPECT_EQ(only.size(), 56U);
  EXPECT_EQ(only.substr(6, 2), std::string(2, '\0')) << "advertises no default route";
  EXPECT_THAT(only, HasSubstr("\x18\x03\x78"));
  EXPECT_EQ(only.substr(40), bytes);
}

}  // namespace
}  // namespace blixard::network
