// Tests IPv6 formatting, and the IPv6 address that is derived from each IPv4 address.
#include "runtime/base/text/ipv6.hpp"

#include <gtest/gtest.h>

namespace blixard {
namespace {

TEST(ipv6, an_address_is_derived_from_each_ipv4_address) {
  const auto range = unique_local_range(0xc253d65d45);
  EXPECT_EQ(range, "fdc2:53d6:5d45::/48");
  EXPECT_EQ(ipv6_for(range, 0x0a4d0005), "fdc2:53d6:5d45::a4d:5");
  EXPECT_EQ(ipv6_for(range, *parse_subnet("10.77.0.0/16")), "fdc2:53d6:5d45::a4d:0/112");
  EXPECT_EQ(ipv6_for("", 0x0a4d0005), "");
  EXPECT_EQ(unique_local_range(0x12), "fd00:0:12::/48");
}

TEST(ipv6, is_formatted_as_the_kernel_does) {
  for (const char* text : {"fe80::1", "::1", "fd00:0:12::a4d:5"})
    EXPECT_EQ(to_text(*parse_ipv6(text)), text);
  for (const char* text : {"", "fe80", "10.77.0.5", "fe80::1%eth0", "fd00::/48"})
    EXPECT_FALSE(parse_ipv6(text)) << text;
}

}  // namespace
}  // namespace blixard
