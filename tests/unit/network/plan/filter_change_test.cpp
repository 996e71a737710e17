// What is said to the kernel of one more VM, and that it comes to the same as all of the table.
#include "runtime/network/plan/filter_change.hpp"

#include <gtest/gtest.h>

namespace blixard::network {
namespace {

std::string table(const std::string& members, const std::string& ways = {}) {
  return "table ip blixard {}\ndelete table ip blixard\ntable ip blixard {\n"
         "  set inside { type ipv4_addr; flags interval; elements = { 10.77.0.0/16 } }\n"
         "  set g0 { type ipv4_addr; " +
         members + "}\n  map arriving { type ipv4_addr : verdict; " + ways + "}\n}\n";
}
const auto old_table = table("elements = { 10.77.0.2, 10.77.0.3 } ");

TEST(filter_change, only_members_that_differ_are_said) {
  EXPECT_EQ(filter_change(old_table, old_table), "");
  EXPECT_EQ(filter_change(old_table, table("elements = { 10.77.0.3, 10.77.0.4, 10.77.0.5 } ",
                                           "elements = { 10.77.0.4 : jump from_g0 } ")),
            "add element ip blixard arriving { 10.77.0.4 : jump from_g0 }\n"
            "delete element ip blixard g0 { 10.77.0.2 }\n"
            "add element ip blixard g0 { 10.77.0.4, 10.77.0.5 }\n");
  EXPECT_EQ(filter_change(old_table, table("")),
            "delete element ip blixard g0 { 10.77.0.2, 10.77.0.3 }\n");
}

TEST(filter_change, a_rule_more_changes_its_chain_and_adds_its_set) {
  const auto with = [](const std::string& sets, const std::string& rules) {
    return "table ip blixard {}\ndelete table ip blixard\ntable ip blixard {\n" + sets +
           "  chain through { type filter hook forward priority filter; policy accept;\n"
           "    oifname \"bxt*\" jump to_guest\n  }\n  chain to_guest {\n" +
           rules + "  }\n}\n";
  };
  const std::string first = "    ip saddr @s1 accept\n";
  const std::string second = "    ip saddr @s2 accept\n";
  const std::string one = "  set s1 { type ipv4_addr; elements = { 10.77.0.2 } }\n";
  const std::string two = "  set s2 { type ipv4_addr; elements = { 10.77.0.3 } }\n";
  EXPECT_EQ(filter_change(with(one, first), with(one + two, first + second)),
            "add set ip blixard s2 { type ipv4_addr; elements = { 10.77.0.3 } }\n"
            "flush chain ip blixard to_guest\n"
            "add rule ip blixard to_guest ip saddr @s1 accept\n"
            "add rule ip blixard to_guest ip saddr @s2 accept\n");
  EXPECT_EQ(filter_change(with(one + two, first + second), with(two, second)),
            "flush chain ip blixard to_guest\n"
            "add rule ip blixard to_guest ip saddr @s2 accept\n"
            "delete set ip blixard s1\n");
}

TEST(filter_change, all_is_said_where_more_differs) {
  auto other = old_table;
  other.replace(other.find("10.77.0.0/16"), 12, "10.78.0.0/16");
  EXPECT_EQ(filter_change(old_table, other), other) << "ranges";
  other = old_table + "table ip6 blixard {\n}\n";
  EXPECT_EQ(filter_change(old_table, other), other) << "more";
  EXPECT_EQ(filter_change(other, old_table), old_table) << "less";
  EXPECT_EQ(filter_change("", old_table), old_table);
  EXPECT_EQ(filter_change("", "no table"), "no table") << "nft says what is wrong with it";
}

}  // namespace
}  // namespace blixard::network
