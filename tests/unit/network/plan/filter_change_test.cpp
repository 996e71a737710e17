// Tests incremental nftables updates: the commands sent for a small change, such as a new VM, must
// have the same effect as loading the full table.
#include "runtime/network/plan/filter_change.hpp"

#include <gtest/gtest.h>

namespace blixard::network {
namespace {

std::string table(const std::string& members, const std::string& verdicts = {}) {
  return "table ip blixard {}\ndelete table ip blixard\ntable ip blixard {\n"
         "  set inside { type ipv4_addr; flags interval; elements = { 10.77.0.0/16 } }\n"
         "  set g0 { type ipv4_addr; " +
         members + "}\n  map arriving { type ipv4_addr : verdict; " + verdicts + "}\n}\n";
}
const auto old_table = table("elements = { 10.77.0.2, 10.77.0.3 } ");

TEST(filter_change, sends_only_the_set_elements_that_differ) {
  EXPECT_EQ(filter_change(old_table, old_table), "");
  EXPECT_EQ(filter_change(old_table, table("elements = { 10.77.0.3, 10.77.0.4, 10.77.0.5 } ",
                                           "elements = { 10.77.0.4 : jump from_g0 } ")),
            "add element ip blixard arriving { 10.77.0.4 : jump from_g0 }\n"
            "delete element ip blixard g0 { 10.77.0.2 }\n"
            "add element ip blixard g0 { 10.77.0.4, 10.77.0.5 }\n");
  EXPECT_EQ(filter_change(old_table, table("")),
            "delete element ip blixard g0 { 10.77.0.2, 10.77.0.3 }\n");
}

TEST(filter_change, an_added_rule_rewrites_its_chain_and_adds_its_set) {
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

TEST(filter_change, deletes_a_chain_after_everything_that_refers_to_it) {
  const auto with = [](const std::string& objects) {
    return "table ip blixard {\n" + objects + "}\n";
  };
  EXPECT_EQ(
      filter_change(with("  map m { type ipv4_addr : verdict; elements = { 10.77.0.2 : jump a } }\n"
                         "  chain a {\n  }\n  chain b {\n    jump a\n    ip saddr vmap @m\n  }\n"),
                    with("")),
      "flush chain ip blixard a\nflush chain ip blixard b\ndelete map ip blixard m\n"
      "delete chain ip blixard a\ndelete chain ip blixard b\n");
}

TEST(filter_change, sends_the_full_table_for_any_other_difference) {
  auto other = old_table;
  other.replace(other.find("10.77.0.0/16"), 12, "10.78.0.0/16");
  EXPECT_EQ(filter_change(old_table, other), other) << "an interval set differs";
  other = old_table + "table ip6 blixard {\n}\n";
  EXPECT_EQ(filter_change(old_table, other), other) << "a table is added";
  EXPECT_EQ(filter_change(other, old_table), old_table) << "a table is removed";
  EXPECT_EQ(filter_change("", old_table), old_table);
  EXPECT_EQ(filter_change("", "no table"), "no table")
      << "invalid input is passed on, so that nft reports the error";
}

}  // namespace
}  // namespace blixard::network
