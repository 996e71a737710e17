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
