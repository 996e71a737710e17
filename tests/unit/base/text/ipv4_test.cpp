// Tests parsing and formatting of IPv4 addresses, subnets and ranges.
#include "runtime/base/text/ipv4.hpp"

#include <gtest/gtest.h>

namespace blixard {
namespace {

TEST(ipv4, an_address_is_four_numbers_and_round_trips) {
  EXPECT_EQ(parse_ipv4("10.77.0.5"), 0x0a4d0005U);
  EXPECT_EQ(to_text(0x0a4d0005), "10.77.0.5");
  for (const char* text : {"", "10", "10.77.0", "10.77.0.", "10.77.0.256", "10.77.0.5.6",
                           "1.2.3.04", "1.2.3.-4", " 1.2.3.4", "1.2.3.4 ", "a.b.c.d"})
    EXPECT_FALSE(parse_ipv4(text)) << text;
}

// The state machine depends on these results, so no version of the C library may change them.
TEST(ipv4, only_the_canonical_form_is_an_address) {
  using namespace std::string_view_literals;
  EXPECT_EQ(parse_ipv4("0.0.0.0"), 0U);
  EXPECT_EQ(parse_ipv4("255.255.255.255"), 0xffffffffU);
  EXPECT_EQ(parse_ipv4("1.2.3.45"sv.substr(0, 7)), 0x01020304U);
  for (const auto text : {"1.2.3.4\0"sv, "1.2.3.4\0x"sv, "1.2.3.4\n"sv, "00.0.0.0"sv, "010.0.0.1"sv,
                          "0x1.2.3.4"sv, "+1.2.3.4"sv, "127.1"sv, "16909060"sv, "1..3.4"sv,
                          ".1.2.3.4"sv, "1.2.3.4."sv, "1.2.3.4294967297"sv, "::ffff:1.2.3.4"sv})
    EXPECT_FALSE(parse_ipv4(text)) << testing::PrintToString(text);
}

TEST(ipv4, a_subnet_must_start_at_its_network_address) {
  EXPECT_EQ(parse_subnet("10.77.0.0/16"), (ipv4_range{0x0a4d0000, 0x0a4dffff}));
  EXPECT_EQ(parse_subnet("0.0.0.0/0"), (ipv4_range{0, 0xffffffff}));
  EXPECT_EQ(parse_subnet("10.0.0.1/32"), (ipv4_range{0x0a000001, 0x0a000001}));
  EXPECT_EQ(prefix_of(*parse_subnet("10.77.0.0/16")), 16U);
  for (const char* text : {"10.77.0.0", "10.77.0.5/16", "10.77.0.0/33", "10.77.0.0/", "/16"})
    EXPECT_FALSE(parse_subnet(text)) << text;
}

TEST(ipv4, a_range_is_one_address_or_ascending) {
  EXPECT_EQ(parse_range("10.0.0.1"), (ipv4_range{0x0a000001, 0x0a000001}));
  EXPECT_EQ(parse_range("10.0.0.1-10.0.0.9")->size(), 9U);
  for (const char* text : {"10.0.0.9-10.0.0.1", "10.0.0.1-", "-10.0.0.1", "10.0.0.1-9"})
    EXPECT_FALSE(parse_range(text)) << text;
}

}  // namespace
}  // namespace blixard
