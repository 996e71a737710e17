// Compares merged firewall rules with a check of each rule in turn, with real packets that cross a
// bridge. The rules are drawn from few addresses and ports, so that most of them overlap.
#include "runtime/network/plan/rule_index.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <random>

#include "runtime/network/plan/filter_change.hpp"
#include "runtime/network/plan/nft_text.hpp"
#include "runtime/state/rules/network/firewall_rules.hpp"
#include "tests/unit/combined/networks/probes.hpp"
#include "tests/unit/tier.hpp"

namespace blixard::lan_tests {
namespace {

using network::rule_index;

pb::Rule rule_for_port(std::uint32_t port) {
  pb::Rule rule;
  rule.set_protocol("tcp");
  rule.add_ports()->set_first(port);
  rule.mutable_ports(0)->set_last(port);
  return rule;
}

rule_index index_with_verdict(const std::string& verdict) {
  return rule_index{{.chain = "to_" + verdict,
                     .own_field = "oifname",
                     .peer_side = "saddr",
                     .icmp = "{ icmp, 58 }",
                     .verdict = verdict}};
}

TEST(rule_index, a_thousand_rules_that_differ_in_address_or_port_become_three_lines) {
  auto index = index_with_verdict("accept");
  for (std::uint32_t i = 0; i < 333; ++i) {
    const ip_address address{false, 0x0a000000U + 512 * i};
    index.add("own", "ip saddr @peers", rule_for_port(1000 + 2 * i));
    index.add("own", *prefix_around(address, 24), rule_for_port(22));
    index.add("own", {address, address}, rule_for_port(2000 + 2 * i));
  }
  const auto text = index.str();
  EXPECT_EQ(text.lines, "    oifname @own jump to_accept_own\n");
  EXPECT_EQ(std::ranges::count(text.chains, '\n'), 3 + 2)
      << "the chain's first and last line count";
}

class merged_rules : public ::testing::Test {
 protected:
  struct test_rule {
    pb::Rule rule;
    std::string own;                 // "a", "b" or "ab": the servers that it protects
    std::optional<ip_range> prefix;  // if empty, the peers are the set `chosen`
  };

  void SetUp() override {
    if (!network::may_create_namespaces()) GTEST_SKIP() << network::no_namespaces;
    spaces_["bridge"].tool("ip link add br0 up type bridge mcast_snooping 0");
    attach("clients", clients_);
    for (const auto& [name, addresses] : servers_) {
      attach(name, addresses);
      for (const auto& to : addresses) add_probes(name, to);
    }
  }

  test_rule random_rule(bool is_deny) {
    const auto one_of = [&](const std::vector<std::string>& all) {
      return all[random_() % all.size()];
    };
    test_rule out{.rule = {}, .own = one_of({"a", "b", "ab"}), .prefix = {}};
    out.rule.set_deny(is_deny);
    out.rule.set_protocol(random_() % 8 == 0 ? one_of({"any", "icmp"}) : one_of({"tcp", "udp"}));
    const bool has_ports = out.rule.protocol() == "tcp" || out.rule.protocol() == "udp";
    for (auto count = has_ports && random_() % 8 != 0 ? 1 + random_() % 2 : 0; count > 0; --count) {
      auto& range = *out.rule.add_ports();
      range.set_first(first_port + random_() % port_count);
      range.set_last(range.first() + (random_() % 3 == 0 ? random_() % 3 : 0));
    }
    const auto client = *parse_ip(one_of(clients_));
    const unsigned bits = client.is_6 ? 128 : 32;
    const std::array lengths{bits, bits, bits, bits, bits, bits - 1, bits - 1, bits - 2, 0U};
    if (random_() % 6 != 0)
      out.prefix = prefix_around(client, lengths.at(random_() % lengths.size()));
    return out;
  }

  /// Updates the table, and returns the messages of nft.
  std::string install(const std::vector<test_rule>& rules) {
    auto denied = index_with_verdict("drop");
    auto allowed = index_with_verdict("accept");
    for (const auto& [rule, own, prefix] : rules) {
      auto& index = rule.deny() ? denied : allowed;
      prefix ? index.add(own, *prefix, rule) : index.add(own, "ip saddr @chosen", rule);
    }
    using network::format_link_set;
    const auto table = "table bridge t {}\ndelete table bridge t\ntable bridge t {\n" +
                       format_link_set("a", {"a"}) + format_link_set("b", {"b"}) +
                       format_link_set("ab", {"a", "b"}) +
                       network::format_set("chosen", "ipv4_addr", chosen_) + denied.str().chains +
                       allowed.str().chains +
                       "  chain through { type filter hook forward priority 0; policy drop;\n"
                       "    oifname \"clients\" accept\n    ether type arp accept\n"
                       "    icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept\n" +
                       denied.str().lines + allowed.str().lines + "  }\n}\n";
    const auto change = network::filter_change(std::exchange(installed_, table), table);
    return spaces_.at("bridge").in([&] {
      return network::run_tool({network::find_tool("nft"), "-f", "-"}, change).output;
    });
  }

  /// Returns the verdict for each probe.
  [[nodiscard]] std::vector<bool> check_in_turn(const std::vector<test_rule>& rules) const {
    std::vector<bool> out;
    for (std::size_t i = 0; i < probes_.size(); ++i) {
      const auto& p = probes_[i];
      const auto first = std::ranges::find_if(rules, [&](const test_rule& r) {
        return r.own.contains(server_of_probe_[i]) &&
               (r.prefix ? r.prefix->has(*parse_ip(p.from)) : chosen_.contains(p.from)) &&
               state::matches_port(r.rule, p.protocol, static_cast<std::uint32_t>(p.port));
      });
      out.push_back(first != rules.end() && !first->rule.deny());
    }
    return out;
  }

  std::mt19937 random_;
  std::map<std::string, network::net_namespace> spaces_;
  std::vector<probe> probes_;
  prober prober_;

 private:
  static constexpr int first_port = 80;
  static constexpr int port_count = 6;

  void attach(const std::string& name, const std::vector<std::string>& addresses) {
    spaces_.at("bridge").tool("ip link add name " + name +
                              " up master br0 type veth peer name eth0 netns " +
                              spaces_[name].path());
    std::string script =
        "echo 0 2147483647 > /proc/sys/net/ipv4/ping_group_range; "
        "echo 0 > /proc/sys/net/ipv6/conf/eth0/accept_dad; ip link set eth0 up";
    for (const auto& a : addresses)
      script += "; ip addr add " + a + (a.contains(':') ? "/64 nodad" : "/24") + " dev eth0";
    ASSERT_EQ(spaces_.at(name).tool(script), "");
  }

  void add_probes(const std::string& server, const std::string& to) {
    for (int port = first_port; port < first_port + port_count; ++port) {
      prober_.serve(spaces_.at(server), to, port);
      for (const auto& from : clients_)
        for (const std::string protocol : {"tcp", "udp", "icmp"}) {
          if (from.contains(':') != to.contains(':') || (protocol == "icmp" && port != first_port))
            continue;
          probes_.push_back({&spaces_.at("clients"), from, to, protocol, port});
          server_of_probe_.push_back(server);
        }
    }
  }

  const std::vector<std::string> clients_{"10.0.0.4", "10.0.0.5", "10.0.0.6", "10.0.0.8",
                                          "fd00::4",  "fd00::5",  "fd00::6",  "fd00::8"};
  const std::set<std::string> chosen_{"10.0.0.5", "10.0.0.8"};
  const std::map<std::string, std::vector<std::string>> servers_{
      {"a", {"10.0.0.101", "fd00::101"}}, {"b", {"10.0.0.102", "fd00::102"}}};
  std::vector<std::string> server_of_probe_;
  std::string installed_;
};

TEST_F(merged_rules, give_the_verdicts_of_the_rules_in_turn) {
  std::array<std::size_t, 2> verdicts{};
  for (std::uint32_t seed = 1; seed <= (is_quick_tier() ? 15U : 200U) && !HasFailure(); ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    random_.seed(seed);
    std::vector<test_rule> rules;
    for (auto count = random_() % 12; count > 0; --count) rules.push_back(random_rule(true));
    for (auto count = random_() % 60; count > 0; --count) rules.push_back(random_rule(false));
    ASSERT_EQ(install(rules), "");
    // Administrators save and reload the listing.
    if (seed % 5 == 0) {
      ASSERT_EQ(spaces_.at("bridge").tool("{ echo flush ruleset; nft list ruleset; } | nft -f -"),
                "");
    }
    const auto expected = check_in_turn(rules);
    const auto seen = prober_.run(probes_, expected, std::chrono::seconds{20});
    for (std::size_t i = 0; i < seen.size(); ++i) {
      const auto& p = probes_[i];
      EXPECT_EQ(seen[i], expected[i])
          << p.from << " to " << p.to << ", " << p.protocol << " " << p.port;
      ++verdicts.at(expected[i] ? 1 : 0);
    }
  }
  EXPECT_GT(std::min(verdicts[0], verdicts[1]) * 5, verdicts[0] + verdicts[1])
      << "one verdict prevails";
}

}  // namespace
}  // namespace blixard::lan_tests
