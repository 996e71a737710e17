// Tests the analysis of third-party firewalls from `nft list` output: which ones block VM traffic,
// and which commands are suggested as a fix.
#include "runtime/network/host/firewalls.hpp"

#include <gmock/gmock.h>

namespace blixard::network {
namespace {

using ::testing::AllOf;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

/// Builds an nft table listing. Each chain is given as its name, a space, and its rules separated
/// by '|'.
std::string firewall_table(const std::string& name, const std::vector<std::string>& chains) {
  std::string out = "table " + name + " {\n";
  for (const auto& chain : chains) {
    out += "\tchain " + chain.substr(0, chain.find(' ')) + " {\n\t\t";
    for (const char c : chain.substr(chain.find(' ') + 1))
      out += c == '|' ? "\n\t\t" : std::string{c};
    out += "\n\t}\n\n";
  }
  return out + "}\n";
}

std::vector<std::string> problems_in(const std::string& text) {
  const auto w = parse_blocking_table(text);
  return w ? describe_blocking(*w, {}) : std::vector<std::string>{};
}

const std::string input = "INPUT type filter hook input priority filter; policy ";
const std::string forward = "FORWARD type filter hook forward priority filter; policy ";

TEST(firewalls, a_final_reject_rule_blocks_like_a_drop_policy) {
  const std::string zones =
      "accept;|ct state { established, related } accept|iifname \"lo\" accept|jump ZONES|";
  const auto reject = "reject with icmpx admin-prohibited";
  const auto like_firewalld = [&](const std::string& in_zone) {
    return firewall_table("inet firewalld", {input + zones + reject, forward + zones + reject,
                                             "ZONES " + in_zone + "goto public", "public accept"});
  };
  EXPECT_THAT(problems_in(like_firewalld("")), IsEmpty()) << "the zone accepts all traffic";
  auto closed = like_firewalld("");
  closed.replace(closed.find("\t\taccept"), 8, "\t\tjump none");
  EXPECT_THAT(problems_in(closed),
              ElementsAre(AllOf(HasSubstr("(firewalld)"), HasSubstr("no DNS answers"),
                                HasSubstr("--add-interface=bx+"), HasSubstr("--add-port=4789/udp")),
                          AllOf(HasSubstr("drops forwarded packets"), HasSubstr("bx+"))));
  auto open = like_firewalld("iifname \"bx*\" goto trusted|udp dport 4789 accept|");
  open.replace(open.find("\t\taccept"), 8, "\t\tjump none");
  EXPECT_THAT(problems_in(open), IsEmpty());
}

TEST(firewalls, the_suggested_fix_for_ufw_uses_ufw_commands) {
  const std::string head = "# Warning: table ip filter is managed by iptables-nft, do not touch!\n";
  const auto of = [&](const std::string& user) {
    return head + firewall_table(
                      "ip filter",
                      {input + "drop;|counter packets 7 bytes 9 jump ufw-user-input",
                       forward + "drop;|counter packets 0 bytes 0 jump ufw-user-forward",
                       "ufw-user-input udp sport 67 udp dport 68 counter packets 0 bytes 0 accept" +
                           user});
  };
  EXPECT_THAT(problems_in(of("")), ElementsAre(AllOf(HasSubstr("`ufw allow in on bxt+`"),
                                                     HasSubstr("`ufw allow 4789/udp`")),
                                               HasSubstr("`ufw route allow in on bx+`")));
  EXPECT_THAT(
      problems_in(of("|iifname \"bxt*\" counter packets 0 bytes 0 accept|udp dport 4789 accept|"
                     "oifname \"bx*\" accept")),
      IsEmpty());
}

TEST(firewalls, a_firewall_that_filters_bridged_traffic_gets_a_fix_for_the_bridge) {
  const auto of = [](const std::string& rules) {
    const std::vector chains{forward + "drop;|oifname \"bx*\" accept" + rules};
    return firewall_table("ip filter", chains);
  };
  const auto problems_with = [&](const std::string& rules) {
    return describe_blocking(parse_blocking_table(of(rules)).value(), {}, {"br0"});
  };
  EXPECT_THAT(problems_with(""),
              ElementsAre(AllOf(HasSubstr("`iptables -I FORWARD -i br0 -o br0 -j ACCEPT`"),
                                HasSubstr("after a reboot"))));
  EXPECT_THAT(problems_with("|iifname \"br0\" oifname \"br0\" counter packets 0 bytes 0 accept"),
              IsEmpty());
  EXPECT_THAT(problems_in(of("")), IsEmpty())
      << "without br_netfilter the firewall does not see bridged traffic";
}

TEST(firewalls, the_tables_of_iptables_legacy_are_read_too) {
  const std::string dropping = "*filter\n:INPUT ACCEPT [0:0]\n:FORWARD DROP [0:0]\n";
  EXPECT_THAT(describe_blocking(parse_legacy_table(dropping).value(), {}),
              ElementsAre(HasSubstr("`iptables-legacy -I FORWARD -o bx+ -j ACCEPT`")));
  EXPECT_THAT(
      describe_blocking(parse_legacy_table(dropping + "-A FORWARD -o bx+ -j ACCEPT\n").value(), {}),
      IsEmpty());
  EXPECT_FALSE(
      parse_legacy_table("*filter\n:FORWARD ACCEPT [0:0]\n-A FORWARD -s 10.0.0.1 -j DROP\n"));
}

TEST(firewalls, only_a_reachable_unconditional_drop_counts_as_blocking) {
  const auto blocks_traffic = [&](const std::string& rules) {
    return parse_blocking_table(
               firewall_table("ip mine", {forward + "accept;|" + rules,
                                          "logged log prefix \"a drop \" "
                                          "level info|counter packets 1 bytes 2 drop",
                                          "here fib daddr type local return|drop"}))
        .has_value();
  };
  EXPECT_FALSE(blocks_traffic("ip saddr 10.0.0.1 drop|counter packets 0 bytes 0"));
  EXPECT_FALSE(blocks_traffic("accept|drop"));
  EXPECT_FALSE(blocks_traffic("jump here"));
  EXPECT_TRUE(blocks_traffic("tcp dport 22 accept|counter packets 0 bytes 0 jump logged"));
  EXPECT_TRUE(blocks_traffic("log prefix \"end: \" drop"));
  EXPECT_FALSE(parse_blocking_table("Error: No such file or directory\n"));
  EXPECT_FALSE(parse_blocking_table(""));
  EXPECT_FALSE(
      parse_blocking_table(firewall_table("ip loop", {forward + "accept;|jump a", "a jump a"})));
}

}  // namespace
}  // namespace blixard::network
