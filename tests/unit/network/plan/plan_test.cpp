// What a host is to have follows from the cluster's state alone.
#include "runtime/network/plan/plan.hpp"

#include <gmock/gmock.h>

#include "runtime/base/text/hex.hpp"
#include "runtime/guard/shared/tap.hpp"
#include "runtime/network/host/conflicts.hpp"
#include "runtime/network/plan/cloud_metadata.hpp"
#include "runtime/network/plan/filter_change.hpp"
#include "runtime/network/services/directory.hpp"
#include "runtime/state/tables/machine.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::network {
namespace {

using state::testing::fixture;
using ::testing::AllOf;
using ::testing::ContainsRegex;
using ::testing::HasSubstr;
using ::testing::Not;

class host_plan : public ::testing::Test {
 protected:
  fixture f;

  static constexpr state::node_reach routed{pb::Node::REACH_ALL, true};
  static constexpr state::node_reach routed4{pb::Node::REACH_ALL, false};
  static constexpr state::node_reach alone{pb::Node::REACH_HERE, true};

  void SetUp() override { begin({}, 0); }
  /// `third`: of node 3; `cluster`: by which it has IPv6, or none.
  void begin(state::node_reach third, std::uint64_t cluster) {
    fixture fresh;
    std::swap(f, fresh);
    for (std::uint64_t id : {1, 2, 3}) {
      auto n = fixture::node_of(id);
      n.set_level(1);
      n.set_address("10.99.0." + std::to_string(id) + ":7001");
      state::set_reach(n, id == 3 ? third : routed);
      f.register_node(n);
    }
    pb::Command c;
    c.mutable_cluster_level()->set_level(1);
    c.mutable_cluster_level()->set_cluster_id(cluster);
    f.run(c);
  }
  void create(const std::string& name, std::uint64_t node, const std::string& tenant = "default") {
    auto spec = fixture::spec_of(name);
    spec.set_tenant(tenant);
    spec.mutable_placement()->set_node(node);
    if (name == "web") {
      spec.add_publish()->set_host(8080);
      spec.mutable_publish(0)->set_guest(80);
    }
    f.create(spec, node);
  }
  /// With IPv6. The VM "web" on node 1 is in the default network and in "shop".
  void begin_with_two_links() {
    begin(routed, 0xc253d65d45000001U);
    pb::Command shop;
    shop.mutable_network_create()->set_name("shop");
    shop.mutable_network_create()->set_subnet("10.88.0.0/24");
    ASSERT_EQ(f.run(shop).error(), 0U);
    auto spec = fixture::spec_of("web");
    spec.add_nics();
    spec.add_nics()->set_network("shop");
    f.create(spec, 1);
  }
  [[nodiscard]] picture all() const { return picture{f.sm.for_hosts()}; }
  [[nodiscard]] plan on(std::uint64_t node) const {
    return plan_for(
        all(),
        {.self = node_id{node}, .address = "10.99.0." + std::to_string(node), .own_ports = {7001}});
  }
  [[nodiscard]] std::string route_to(std::uint64_t node, const std::string& address) const {
    const auto steps = on(node).steps;
    const auto it = steps.find("4 " + address);
    return it == steps.end() ? "none" : it->second.make;
  }
};

TEST_F(host_plan, each_vm_has_a_route_to_where_it_is) {
  create("web", 1);
  create("far", 3);
  EXPECT_EQ(route_to(1, "10.77.0.2"),
            "route replace 10.77.0.2 dev bxt0a4d0002 src 10.77.255.1 proto 77");
  EXPECT_EQ(route_to(2, "10.77.0.2"),
            "route replace 10.77.0.2 via 10.77.255.1 dev bx0 onlink src 10.77.255.2 proto 77");
  EXPECT_EQ(route_to(1, "10.77.0.3"), "none") << "node 3 gives its VMs no addresses";
  EXPECT_THAT(on(1).taps, ::testing::ElementsAre("bxt0a4d0002"));
  EXPECT_TRUE(on(2).taps.empty());
}

TEST_F(host_plan, a_vm_that_comes_live_has_its_link_first_and_its_route_with_the_hand_over) {
  create("web", 1);
  const auto changed = [](picture from, const auto& change) {
    auto item = *from.vms.find(vm_id{1});
    auto vm = std::make_shared<pb::Vm>(*item.vm);
    change(*vm);
    item.vm = vm;
    from.vms.put(item);
    return from;
  };
  const auto coming = changed(all(), [](pb::Vm& vm) {
    vm.set_move_to(2);
    vm.mutable_moving()->set_live(true);
  });
  const auto there = changed(all(), [](pb::Vm& vm) { vm.set_node(2); });
  const auto before = plan_for(coming, {.self = node_id{2}, .address = "10.99.0.2"});
  EXPECT_THAT(before.taps, ::testing::ElementsAre("bxt0a4d0002"));
  EXPECT_EQ(before.taps_ahead, before.taps);
  EXPECT_EQ(before.steps.at("4 10.77.0.2").make, route_to(2, "10.77.0.2"));
  EXPECT_FALSE(is_same_for_networks(all(), coming));
  EXPECT_TRUE(has_hand_over(coming, there));
  EXPECT_FALSE(has_hand_over(all(), coming));
  EXPECT_FALSE(has_hand_over(all(), there)) << "nobody waits for a cold move";
}

TEST_F(host_plan, a_host_forgets_the_connections_that_have_left_with_a_vm) {
  create("web", 2);  // it was on node 1
  create("db", 1);
  create("far", 3);
  const auto plan = on(1);
  const std::string own{"\x0a\x4d\xff\x01"}, net{"\x0a\x4d\x00", 3};
  const flow_judge judge{plan.sides[0], {own}};
  const auto has_left = [&](const std::string& from, const std::string& to, const std::string& by) {
    return judge.has_left({.from = from, .to = to, .answers_from = by, .answers_to = from},
                          {"10.77.0.2"});
  };
  const auto web = net + '\2', db = net + '\3', far = net + '\4';
  EXPECT_TRUE(has_left(web, far, far));
  EXPECT_TRUE(has_left(far, web, web));
  EXPECT_FALSE(has_left(db, web, web));
  EXPECT_FALSE(has_left(own, web, web));
  EXPECT_FALSE(has_left(far, own, web)) << "by a published port";
  EXPECT_THAT(plan.filter, HasSubstr("ct status dnat oifname @between snat to 10.77.255.1\n"));
}

TEST_F(host_plan, what_goes_to_a_node_with_a_key_is_encrypted) {
  const std::string key(32, 'k');
  auto second = fixture::node_of(2);
  second.set_level(1);
  second.set_incarnation(2);
  second.set_address("10.99.0.2:7001");
  state::set_reach(second, routed);
  second.set_tunnel_key(key);
  f.register_node(second);
  create("web", 1);
  create("db", 2);
  const host here{.self = node_id{1}, .address = "10.99.0.1", .has_tunnel = true};
  const auto with = plan_for(all(), here);
  EXPECT_EQ(with.far_ends.at(key),
            (far_end{.at = "10.99.0.2:7700", .addresses = "10.77.255.2/32,10.77.0.3/32"}));
  EXPECT_EQ(with.steps.at("4 10.77.0.3").make,
            "route replace 10.77.0.3 dev bx1 src 10.77.255.1 proto 77");
  EXPECT_FALSE(with.has_overlay) << "whoever is on the LAN could send into it";
  const auto without = on(1);
  EXPECT_TRUE(without.far_ends.empty());
  EXPECT_THAT(without.steps.at("4 10.77.0.3").make, HasSubstr("dev bx0 onlink"));

  second.set_id(3);  // one that cannot do it
  second.set_address("10.99.0.3:7001");
  second.clear_tunnel_key();
  f.register_node(second);
  const auto mixed = plan_for(all(), here);
  EXPECT_TRUE(mixed.has_overlay);
  EXPECT_EQ(mixed.far_ends.size(), 1U);
  EXPECT_THAT(mixed.steps.at("4 10.77.255.3").make, HasSubstr(" dev bx0 "));
}

TEST_F(host_plan, a_node_that_others_do_not_reach_is_no_way_to_its_vms) {
  create("web", 1);
  auto second = fixture::node_of(2);
  second.set_level(1);
  second.set_incarnation(2);
  second.set_address("10.99.0.2:7001");
  state::set_reach(second, alone);
  f.register_node(second);
  create("db", 2);
  EXPECT_EQ(route_to(1, "10.77.0.3"), "none");
  EXPECT_NE(route_to(2, "10.77.0.3"), "none");
}

TEST_F(host_plan, a_node_behind_a_program_gets_whole_checksums) {
  EXPECT_FALSE(on(1).whole_checksums);
  auto second = fixture::node_of(2);
  second.set_level(1);
  second.set_incarnation(2);
  second.set_address("10.99.0.2:7001");
  state::set_reach(second, routed);
  second.set_relayed(true);
  f.register_node(second);
  EXPECT_TRUE(on(1).whole_checksums);
  EXPECT_FALSE(on(2).whole_checksums) << "others take them as they are";
  second.set_incarnation(3);
  second.set_tunnel_key(std::string(32, 'k'));
  f.register_node(second);
  EXPECT_TRUE(on(1).whole_checksums) << "this one has no tunnel to it";
  const host with{.self = node_id{1}, .address = "10.99.0.1", .has_tunnel = true};
  EXPECT_FALSE(plan_for(all(), with).whole_checksums);
}

TEST_F(host_plan, ipv6_goes_the_same_ways_where_both_hosts_have_it) {
  begin(routed4, 0xc253d65d45000001U);
  create("web", 1);
  create("db", 2);
  create("old", 3);
  EXPECT_EQ(f.vm("db").nics(0).address6(), "fdc2:53d6:5d45::a4d:3");
  const host here{.self = node_id{1}, .address = "10.99.0.1", .has_ipv6 = true};
  const auto with = plan_for(all(), here);
  EXPECT_EQ(with.steps.at("4 fdc2:53d6:5d45::a4d:3").make,
            "route replace fdc2:53d6:5d45::a4d:3 via fdc2:53d6:5d45::a4d:ff02 dev bx0 onlink src "
            "fdc2:53d6:5d45::a4d:ff01 proto 77");
  EXPECT_FALSE(with.steps.contains("4 fdc2:53d6:5d45::a4d:4"));
  EXPECT_THAT(with.filter, AllOf(HasSubstr("table ip6 blixard {"),
                                 HasSubstr("\"bxt0a4d0002\" . fdc2:53d6:5d45::a4d:2"),
                                 HasSubstr(" { type ipv6_addr; elements = { fdc2:53d6:5d45::a4d:2, "
                                           "fdc2:53d6:5d45::a4d:3 } }")));
  EXPECT_THAT(on(1).filter, Not(HasSubstr("ip6"))) << "this host has none";
  for (const bool deny : {true, false}) {
    pb::Command shut;
    auto& rule = *shut.mutable_rule_create();
    rule.set_name(deny ? "shut" : "open");
    rule.set_from_addresses("10.77.0.3/32");
    rule.set_deny(deny);
    ASSERT_EQ(f.run(shut).error(), 0U);
  }
  const auto ruled = plan_for(all(), here).filter;
  const std::string begin = "ip6 saddr fdc2:53d6:5d45::a4d:3/128 ip6 daddr @s[0-9a-f]+ ";
  EXPECT_THAT(ruled, ContainsRegex(begin + "reject"));
  EXPECT_THAT(ruled, Not(ContainsRegex(begin + "accept"))) << "it says IPv4";
  const directory d{all(), here};
  EXPECT_EQ(d.beside({0x0a4d0003, 0x0a4d0004}),
            (std::vector<ipv6>{*parse_ipv6("fdc2:53d6:5d45::a4d:3")}));
}

TEST_F(host_plan, a_port_leads_to_its_vm_from_every_node) {
  create("web", 1);
  for (const std::uint64_t node : {1, 2})
    EXPECT_THAT(on(node).filter, HasSubstr("tcp . 8080 : 10.77.0.2 . 80"));
}

TEST_F(host_plan, name_and_port_lead_to_a_vm_with_a_check_only_while_it_is_well) {
  for (const std::uint64_t id : {1, 2, 3}) {
    auto n = fixture::node_of(id);
    n.set_level(limits::level);
    n.set_incarnation(2);
    n.set_address("10.99.0." + std::to_string(id) + ":7001");
    state::set_reach(n, routed);
    f.register_node(n);
  }
  pb::Command c;
  c.mutable_cluster_level()->set_level(limits::level);
  ASSERT_EQ(f.run(c).message(), "");
  create("web", 1);
  c.mutable_vm_set()->set_name("web");
  c.mutable_vm_set()->mutable_spec()->mutable_health()->set_kind(pb::HealthCheck::AGENT);
  ASSERT_EQ(f.run(c).message(), "");
  for (const auto health : {pb::HEALTH_STARTING, pb::HEALTH_WELL, pb::HEALTH_UNWELL}) {
    auto one = f.one_of("web", pb::PHASE_RUNNING);
    one.set_health(health);
    f.report(1, one);
    const directory names{all(), {.self = node_id{1}}};
    auto caller = names.slots().begin()->second;
    EXPECT_EQ(names.look_up(caller, "web.vm.internal")->size(), 1U) << "it finds itself";
    caller.offered.hostname = "db";
    EXPECT_EQ(names.look_up(caller, "web.vm.internal")->empty(), health != pb::HEALTH_WELL);
    EXPECT_EQ(on(2).filter.find("tcp . 8080") == std::string::npos, health != pb::HEALTH_WELL);
  }
}

TEST_F(host_plan, in_a_namespace_a_published_port_goes_before_one_of_localhost) {
  create("web", 2);
  auto spec = fixture::spec_of("private");
  spec.add_ports()->set_host(8080);
  spec.mutable_ports(0)->set_guest(80);
  f.create(spec, 1);
  const auto own = plan_for(all(), {.self = node_id{1}, .is_own_space = true}).filter;
  const auto chain = own.substr(own.find("chain ports_in "));
  const auto published = chain.find("map @published");
  const auto forwarded = chain.find("iifname \"tap0\" dnat ip to tcp dport map @forwarded");
  ASSERT_NE(forwarded, std::string::npos);
  EXPECT_LT(published, forwarded) << "the LAN would reach what is for 127.0.0.1 alone";
  EXPECT_THAT(hidden_ports(all(), node_id{1}), ::testing::ElementsAre(8080));
  EXPECT_THAT(hidden_ports(all(), node_id{2}), ::testing::IsEmpty());
}

TEST_F(host_plan, walls_stand_where_the_vm_is_and_rules_open_them) {
  create("web", 1);
  create("db", 2);
  create("db", 2, "shop");
  const auto set_with = [](const std::string& filter, const std::string& members) {
    const auto at = filter.find(" { type ipv4_addr; elements = { " + members + " } }");
    const auto name = filter.rfind(' ', at - 1) + 1;
    return at == std::string::npos ? "none with " + members : "@" + filter.substr(name, at - name);
  };
  const auto ours = set_with(on(1).filter, "10.77.0.2, 10.77.0.3");
  EXPECT_THAT(on(1).filter, HasSubstr("10.77.0.2 : jump from_" + ours.substr(1)));
  pb::Command c;
  auto& rule = *c.mutable_rule_create();
  rule.set_name("in");
  rule.set_from_tenant("shop");
  rule.add_ports()->set_first(80);
  rule.mutable_ports(0)->set_last(80);
  ASSERT_EQ(f.run(c).error(), 0U);
  EXPECT_THAT(on(1).filter,
              HasSubstr("ip saddr " + set_with(on(1).filter, "10.77.0.4") + " ip daddr @s"));
  EXPECT_THAT(on(1).filter, ContainsRegex("daddr @s[0-9a-f]+ tcp dport . 80 . accept"));
  EXPECT_THAT(on(3).filter, Not(HasSubstr("dport { 80 }"))) << "none of its VMs is meant";
}

TEST_F(host_plan, rules_share_their_sets_of_vms) {
  for (int i = 0; i < 300; ++i) create("vm" + std::to_string(i), 1);
  const auto add_rule = [&](int number, bool deny) {
    pb::Command c;
    auto& rule = *c.mutable_rule_create();
    rule.set_name("r" + std::to_string(number));
    rule.set_deny(deny);
    rule.add_ports()->set_first(1 + static_cast<std::uint32_t>(number));
    rule.mutable_ports(0)->set_last(1 + static_cast<std::uint32_t>(number));
    ASSERT_EQ(f.run(c).error(), 0U);
  };
  const auto without = on(1);
  for (int i = 0; i < 999; ++i) add_rule(i, i % 2 == 0);
  const auto with = on(1);
  EXPECT_EQ(with.sides[0].sets.size(), without.sides[0].sets.size() + 1)
      << "a tenant's VMs on one network, and on any";
  EXPECT_LT(with.filter.size(), without.filter.size() + 999 * 120);
  add_rule(999, false);
  const auto change = filter_change(with.filter, on(1).filter);
  EXPECT_THAT(change, HasSubstr("dport { 1000 } accept"));
  EXPECT_THAT(change, Not(HasSubstr("10.77."))) << "no VM is said again";
  EXPECT_THAT(change, Not(HasSubstr("delete")));
}

TEST_F(host_plan, a_connection_is_judged_as_the_table_would_have_it) {
  create("web", 1);  // publishes 8080, which leads to its port 80
  create("db", 1);
  create("db", 1, "shop");
  create("far", 2);
  pb::Command c;
  auto& rule = *c.mutable_rule_create();
  rule.set_name("shut");
  rule.set_protocol("udp");
  rule.set_deny(true);
  ASSERT_EQ(f.run(c).error(), 0U);
  const auto bytes = [](const std::string& text) {
    std::string out;
    for (unsigned shift = 32; shift != 0; shift -= 8)
      out.push_back(static_cast<char>(*parse_ipv4(text) >> (shift - 8)));
    return out;
  };
  const auto plan = on(1);
  const flow_judge judge{plan.sides[0], {bytes("10.99.0.1"), bytes("10.77.255.1")}};
  constexpr std::uint8_t tcp = 6, udp = 17, icmp = 1;
  struct {
    const char* what;
    std::uint8_t protocol;
    std::string from, to;
    std::uint16_t port;
    std::string answers_from;
    std::uint16_t answers_from_port;
    std::string answers_to;
    bool is_right;
  } const all[] = {
      {"within a tenant", tcp, "10.77.0.2", "10.77.0.3", 5432, "10.77.0.3", 5432, "10.77.0.2",
       true},
      {"of another tenant", tcp, "10.77.0.4", "10.77.0.3", 5432, "10.77.0.3", 5432, "10.77.0.4",
       false},
      {"that a rule shuts", udp, "10.77.0.2", "10.77.0.3", 53, "10.77.0.3", 53, "10.77.0.2", false},
      {"from the LAN", icmp, "10.99.0.77", "10.77.0.3", 0, "10.77.0.3", 0, "10.99.0.77", false},
      {"from a node", tcp, "10.77.255.2", "10.77.0.3", 22, "10.77.0.3", 22, "10.77.255.2", true},
      {"to the outside by NAT", icmp, "10.77.0.2", "9.9.9.9", 0, "9.9.9.9", 0, "10.99.0.1", true},
      {"to the outside as it is", icmp, "10.77.0.2", "9.9.9.9", 0, "9.9.9.9", 0, "10.77.0.2",
       false},
      {"to a published port", tcp, "10.99.0.77", "10.99.0.1", 8080, "10.77.0.2", 80, "10.99.0.77",
       true},
      {"to such a port of the host itself", tcp, "10.99.0.77", "10.99.0.1", 8080, "10.99.0.1", 8080,
       "10.99.0.77", false},
      {"to another port of the host", tcp, "10.99.0.77", "10.99.0.1", 22, "10.99.0.1", 22,
       "10.99.0.77", true},
      {"to a port that is published no more", udp, "10.99.0.77", "10.99.0.1", 514, "10.77.0.3", 514,
       "10.99.0.77", false},
      {"to such a port, which goes on", tcp, "10.99.0.77", "10.99.0.1", 514, "10.77.0.3", 514,
       "10.99.0.77", true},
      {"of the host itself", udp, "10.99.0.1", "10.77.0.3", 53, "10.77.0.3", 53, "10.99.0.1", true},
      {"between others", tcp, "172.17.0.2", "9.9.9.9", 443, "9.9.9.9", 443, "172.17.0.2", true}};
  for (const auto& a : all)
    EXPECT_EQ(judge.is_right({.protocol = a.protocol,
                              .from = bytes(a.from),
                              .to = bytes(a.to),
                              .to_port = a.port,
                              .answers_from = bytes(a.answers_from),
                              .answers_to = bytes(a.answers_to),
                              .answers_from_port = a.answers_from_port}),
              a.is_right)
        << a.what;
}

TEST_F(host_plan, routes_of_others_are_behind_none_of_ours) {
  EXPECT_EQ(on(1).steps.at("5 10.77.0.0/16").make,
            "route replace unreachable 10.77.0.0/16 metric 4294967295 proto 77");
  const auto met_by = [&](const std::string& route) {
    return networks_of_others(all().networks, route).size();
  };
  for (const char* route :
       {"10.77.0.0/16 dev eth0 proto kernel scope link src 10.77.3.4",
        "default via 10.77.0.254 dev eth0", "10.0.0.0/8 via 10.77.3.9 dev eth0",
        "local 10.77.3.4 dev eth0 table local proto kernel", "10.77.3.0/24 dev wg0 table 52"})
    EXPECT_EQ(met_by(route), 1U) << route;
  for (const char* route :
       {"default via 10.99.0.254 dev eth0", "0.0.0.0/1 via 10.8.0.1 dev tun0",
        "10.0.0.0/8 via 10.99.0.9", "10.76.0.0/15 dev tun0", "10.99.0.0/24 dev eth0 proto kernel",
        "10.77.0.2 dev bxt0a4d0002 proto 77",
        "local 10.77.0.1 dev bxt0a4d0002 table local proto kernel",
        "local 10.77.255.1 dev bx1 table local proto kernel", "blackhole 10.0.0.0/8",
        "unreachable 10.77.0.0/16 proto 77 metric 4294967295"})
    EXPECT_EQ(met_by(route), 0U) << route;
}

TEST_F(host_plan, a_network_whose_addresses_others_have_is_not_there) {
  create("web", 1);
  const auto here = plan_for(all(), {.self = node_id{1}, .absent = {"default"}});
  EXPECT_THAT(here.taps, ::testing::ElementsAre("bxt0a4d0002")) << "its VM has it open";
  for (const auto& [name, s] : here.steps) EXPECT_THAT(s.make, Not(HasSubstr("10.77."))) << name;
  EXPECT_THAT(here.filter, Not(HasSubstr("10.77.")));
}

TEST_F(host_plan, a_guest_reaches_neither_the_cluster_nor_the_link_between_the_hosts) {
  EXPECT_THAT(on(1).filter,
              AllOf(HasSubstr("iifname \"bxt*\" tcp dport { 7001 } reject"),
                    HasSubstr("iifname @between ip saddr != @nodes tcp dport { 7001 } reject"),
                    HasSubstr("ip daddr { 169.254.0.0/16, "),
                    HasSubstr("udp dport 4789 ip daddr != @inside drop"),
                    HasSubstr("udp dport 4789 ip daddr @nodes drop"),
                    HasSubstr("udp dport 4789 fib daddr type local drop"),
                    HasSubstr("iifname != \"lo\" ip saddr @inside ip daddr @inside drop")));
  const auto own = plan_for(all(), {.self = node_id{1}, .is_own_space = true, .own_ports = {7001}});
  EXPECT_THAT(own.filter, HasSubstr("oifname \"tap0\" tcp dport { 7001 } reject"));
}

TEST_F(host_plan, what_clouds_have_for_their_machines_is_not_for_guests) {
  begin(routed, 0xc253d65d45000001U);
  host here{.self = node_id{1}, .has_ipv6 = true};
  const auto filter = plan_for(all(), here).filter;
  for (const auto one : cloud_services4) EXPECT_THAT(filter, HasSubstr(std::string{one}));
  for (const auto one : cloud_services6) EXPECT_THAT(filter, HasSubstr(std::string{one}));
  const auto* const routes = "default via 10.1.1.1 dev eth0 proto dhcp\n10.1.1.0/24 dev eth0\n";
  EXPECT_EQ(cloud_router(routes, "CloudStack KVM Hypervisor"), "10.1.1.1");
  EXPECT_EQ(cloud_router(routes, "Standard PC (Q35 + ICH9, 2009)"), "");
  here.cloud_router = "10.1.1.1";
  EXPECT_THAT(plan_for(all(), here).filter,
              HasSubstr("ip daddr 10.1.1.1 tcp dport { 80, 8080 } drop"));
}

TEST_F(host_plan, a_kernel_that_counts_no_guests_has_walls_all_the_same) {
  create("web", 1);
  const auto filter = plan_for(all(), {.self = node_id{1}, .counts_guests = false}).filter;
  for (const char* what : {"asking", "busy", "crowded"}) {
    EXPECT_THAT(filter, Not(HasSubstr(what)));
    EXPECT_THAT(on(1).filter, HasSubstr(what));
  }
  EXPECT_THAT(filter, HasSubstr("iifname . ip saddr != @seats drop"));
}

TEST_F(host_plan, a_vm_s_share_of_connections_is_divided_among_its_addresses) {
  begin_with_two_links();
  EXPECT_THAT(
      plan_for(all(), {.self = node_id{1}, .has_ipv6 = true, .connections_max = 400}).filter,
      AllOf(
          ContainsRegex("set sharing2 [^\n]*\"bxt0a4d0002\", \"bxt0a58"),
          HasSubstr("iifname @sharing2 ct state new add @busy { ip6 saddr ct count over 100 }"),
          HasSubstr("iifname != @sharing ct state new add @busy { ip saddr ct count over 200 }")));
}

TEST_F(host_plan, only_a_host_with_something_to_forward_forwards) {
  EXPECT_FALSE(on(1).forwards);
  create("db", 1);
  EXPECT_TRUE(on(1).forwards);
  EXPECT_FALSE(on(2).forwards);
  create("web", 1);
  EXPECT_TRUE(on(2).forwards) << "a published port leads from there to the VM";
}

TEST_F(host_plan, only_links_of_vms_with_ports_of_localhost_take_packets_from_it) {
  create("mail", 1);
  EXPECT_TRUE(on(1).from_localhost.empty());
  auto spec = fixture::spec_of("db");
  spec.add_ports()->set_host(5432);
  spec.mutable_ports(0)->set_guest(5432);
  f.create(spec, 1);
  EXPECT_THAT(on(1).from_localhost, ::testing::ElementsAre("bxt0a4d0003"));
}

TEST_F(host_plan, a_bridge_of_the_host_keeps_its_mtu_and_hardware_address) {
  pb::Command c;
  c.mutable_network_create()->set_name("lan");
  c.mutable_network_create()->set_bridge("br0");
  ASSERT_EQ(f.run(c).error(), 0U);
  auto spec = fixture::spec_of("web");
  spec.add_nics()->set_network("lan");
  f.create(spec, 1);
  const auto here = plan_for(all(), {.self = node_id{1}, .bridges = {{"br0", 9000}}});
  ASSERT_EQ(here.taps.size(), 1U);
  EXPECT_THAT(here.steps.at("1 " + *here.taps.begin()).make,
              AllOf(HasSubstr(" address fe:bb:"), HasSubstr(" mtu 9000 master br0 up")));
  EXPECT_THAT(here.bridge_filter, HasSubstr("\"" + *here.taps.begin() + "\" . " +
                                            hex_of(f.vm("web").nics(0).mac(), ":")))
      << "it has no other one than its own";
  EXPECT_EQ(on(2).bridge_filter, "");
}

TEST_F(host_plan, a_vlan_behind_a_bridge_has_a_bridge_of_ours) {
  pb::Command c;
  c.mutable_cluster_level()->set_level(2);
  for (std::uint64_t id : {1, 2, 3}) {
    auto n = fixture::node_of(id);
    n.set_level(2);
    n.set_incarnation(2);
    n.set_address("10.99.0." + std::to_string(id) + ":7001");
    state::set_reach(n, routed);
    f.register_node(n);
  }
  f.run(c);
  c.mutable_network_create()->set_name("dmz");
  c.mutable_network_create()->set_bridge("br0/20");
  ASSERT_EQ(f.run(c).error(), 0U);
  auto spec = fixture::spec_of("web");
  spec.add_nics()->set_network("dmz");
  f.create(spec, 1);
  EXPECT_THAT(wanted_bridges(all(), node_id{1}), ::testing::ElementsAre("br0"));
  const auto here = plan_for(all(), {.self = node_id{1}, .bridges = {{"br0", 9000}}});
  const vlan lan{"br0", 20};
  EXPECT_THAT(here.vlans, ::testing::ElementsAre(lan));
  EXPECT_LE(lan.bridge().size(), 15U);
  ASSERT_EQ(here.taps.size(), 1U);
  EXPECT_THAT(here.steps.at("1 " + *here.taps.begin()).make,
              HasSubstr(" mtu 9000 master " + lan.bridge() + " up"));
  EXPECT_THAT(here.steps.at("1 " + lan.link()).make, HasSubstr("master " + lan.bridge() + " up"));
  EXPECT_TRUE(on(1).vlans.empty()) << "this host has no br0 yet";
}

TEST_F(host_plan, a_bridge_needs_no_network_of_its_own) {
  auto spec = fixture::spec_of("web");
  spec.add_nics()->set_network("bridge:br0");
  f.create(spec, 1);
  EXPECT_THAT(wanted_bridges(all(), node_id{1}), ::testing::ElementsAre("br0"));
  EXPECT_THAT(wanted_bridges(all(), node_id{2}), ::testing::IsEmpty());
  const auto with = plan_for(all(), {.self = node_id{1}, .bridges = {{"br0", 1500}}});
  ASSERT_EQ(with.taps.size(), 1U);
  EXPECT_THAT(with.steps.at("1 " + *with.taps.begin()).make, HasSubstr("master br0 up"));
  EXPECT_THAT(on(1).steps.at("1 " + *with.taps.begin()).make, Not(HasSubstr("master")))
      << "this host has none yet";
}

TEST_F(host_plan, a_link_besides_the_first_leads_to_its_own_network) {
  begin_with_two_links();
  const auto vm = f.vm("web");
  ASSERT_EQ(vm.nics_size(), 2);
  EXPECT_THAT(vm.nics(1).address6(), HasSubstr("::a58:"));
  const host here{.self = node_id{1}, .address = "10.99.0.1", .has_ipv6 = true};
  EXPECT_TRUE(plan_for(all(), here).steps.contains("4 " + vm.nics(1).address6()));
  const directory d{all(), here};
  EXPECT_FALSE(d.slots().at(vm::tap_name(vm.nics(0).mac())).only6);
  const auto only = d.slots().at(vm::tap_name(vm.nics(1).mac())).only6;
  ASSERT_TRUE(only);
  EXPECT_EQ(to_text(only->first) + "/" + std::to_string(only->bits), "fdc2:53d6:5d45::a58:0/120");
}

TEST_F(host_plan, what_a_node_reports_of_a_vm_changes_no_network) {
  create("web", 1);
  auto before = all();
  const auto is_same = [&] {
    const auto was = std::exchange(before, all());
    return is_same_for_networks(was, before);
  };
  EXPECT_TRUE(is_same());
  f.observe("web", pb::PHASE_RUNNING);
  EXPECT_TRUE(is_same());
  f.put("key", "value");
  EXPECT_TRUE(is_same());
  create("db", 2);
  EXPECT_FALSE(is_same());
  pb::Command c;
  c.mutable_vm_set()->set_name("web");
  c.mutable_vm_set()->mutable_spec()->add_labels()->set_key("tier");
  c.mutable_vm_set()->add_fields(pb::VmSpec::kLabelsFieldNumber);
  ASSERT_EQ(f.run(c).error(), 0U);
  EXPECT_FALSE(is_same()) << "rules go by labels";
  c.mutable_rule_create()->set_name("open");
  ASSERT_EQ(f.run(c).error(), 0U);
  EXPECT_FALSE(is_same());
  f.node_down(2);
  EXPECT_FALSE(is_same());
}

TEST_F(host_plan, names_are_those_of_the_askers_tenant) {
  create("web", 1);
  create("db", 2);
  create("db", 2, "shop");
  const directory d{all(), {.self = node_id{1}}};
  const auto& web = d.slots().at("bxt0a4d0002");
  EXPECT_EQ(d.look_up(web, "db.vm.internal"), (std::vector<ipv4>{0x0a4d0003}));
  EXPECT_EQ(d.look_up(web, "db.shop.vm.internal"), (std::vector<ipv4>{0x0a4d0004}));
  EXPECT_EQ(d.look_up(web, "nobody.vm.internal"), std::vector<ipv4>{});
  EXPECT_EQ(d.look_up(web, "vm.internal"), std::vector<ipv4>{});
  EXPECT_EQ(d.look_up(web, "example.org"), std::nullopt);
  EXPECT_EQ(d.look_up(web, "othervm.internal"), std::nullopt);
}

}  // namespace
}  // namespace blixard::network
