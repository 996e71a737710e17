// Tests the network plan for a host (interfaces, routes and firewall rules), which is derived only
// from the cluster's state.
#include "runtime/network/plan/plan.hpp"

#include <gmock/gmock.h>

#include "runtime/base/text/hex.hpp"
#include "runtime/guard/shared/tap.hpp"
#include "runtime/network/host/conflicts.hpp"
#include "runtime/network/plan/cloud_metadata.hpp"
#include "runtime/network/plan/filter_change.hpp"
#include "runtime/network/services/directory.hpp"
#include "runtime/state/tables/machine.hpp"
#include "tests/unit/network/plans.hpp"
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
  /// Resets the cluster to three nodes. `third` is the network reach of node 3. `cluster` is the
  /// cluster ID, from which the IPv6 prefix is derived; 0 means no IPv6.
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
  /// Resets the cluster with IPv6, and creates the VM "web" on node 1 with NICs in the default
  /// network and in "shop".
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
  [[nodiscard]] state::host_view all() const { return f.sm.for_hosts(); }
  [[nodiscard]] plan on(std::uint64_t node) const {
    return plan_for(
        all(),
        {.self = node_id{node}, .address = "10.99.0." + std::to_string(node), .own_ports = {7001}});
  }
  [[nodiscard]] std::string route_to(std::uint64_t node, const std::string& address) const {
    return route_in(on(node), address);
  }
};

TEST_F(host_plan, each_vm_has_a_route_to_its_node) {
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

TEST_F(host_plan, a_live_migration_creates_the_tap_first_and_changes_the_route_at_the_handover) {
  create("web", 1);
  const auto changed = [](state::host_view from, const auto& change) {
    auto item = *from.vms.find(vm_id{1});
    auto vm = std::make_shared<pb::Vm>(*item.vm);
    change(*vm);
    item.vm = vm;
    from.vms.put(item);
    return from;
  };
  const auto migrating = changed(all(), [](pb::Vm& vm) {
    vm.set_move_to(2);
    vm.mutable_moving()->set_live(true);
  });
  const auto migrated = changed(all(), [](pb::Vm& vm) { vm.set_node(2); });
  const auto before = plan_for(migrating, {.self = node_id{2}, .address = "10.99.0.2"});
  EXPECT_THAT(before.taps, ::testing::ElementsAre("bxt0a4d0002"));
  EXPECT_EQ(before.incoming_taps, before.taps);
  EXPECT_EQ(route_in(before, "10.77.0.2"), route_to(2, "10.77.0.2"));
  EXPECT_EQ(seen_by(node_id{2}, all()).advance(migrating, ignore_vm), state_change::nearby);
  EXPECT_TRUE(has_handover(migrating, migrated));
  EXPECT_FALSE(has_handover(all(), migrating));
  EXPECT_FALSE(has_handover(all(), migrated)) << "a cold migration has no handover";
}

TEST_F(host_plan, a_host_forgets_the_connections_of_a_vm_that_has_left) {
  create("web", 2);  // as if it had migrated from node 1
  create("db", 1);
  create("far", 3);
  const auto plan = on(1);
  const std::string own{"\x0a\x4d\xff\x01"}, net{"\x0a\x4d\x00", 3};
  const flow_checker evaluator{plan.policies[0], {own}};
  const auto has_left = [&](const std::string& from, const std::string& to, const std::string& by) {
    return evaluator.has_left({.from = from, .to = to, .reply_from = by, .reply_to = from},
                              {"10.77.0.2"});
  };
  const auto web = net + '\2', db = net + '\3', far = net + '\4';
  EXPECT_TRUE(has_left(web, far, far));
  EXPECT_TRUE(has_left(far, web, web));
  EXPECT_FALSE(has_left(db, web, web));
  EXPECT_FALSE(has_left(own, web, web));
  EXPECT_FALSE(has_left(far, own, web)) << "the connection uses a published port";
  EXPECT_THAT(plan.filter, HasSubstr("ct status dnat oifname @between snat to 10.77.255.1\n"));
}

TEST_F(host_plan, traffic_to_a_node_with_a_tunnel_key_is_encrypted) {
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
  EXPECT_EQ(with.tunnel_peers.at(key).at, "10.99.0.2:7700");
  EXPECT_EQ(with.tunnel_peers.at(key).addresses.joined(","), "10.77.0.3/32,10.77.255.2/32");
  EXPECT_EQ(route_in(with, "10.77.0.3"),
            "route replace 10.77.0.3 dev bx1 src 10.77.255.1 proto 77");
  EXPECT_FALSE(with.has_overlay) << "any machine on the LAN could inject packets into the overlay";
  const auto without = on(1);
  EXPECT_TRUE(without.tunnel_peers.empty());
  EXPECT_THAT(route_in(without, "10.77.0.3"), HasSubstr("dev bx0 onlink"));

  second.set_id(3);  // a node without encryption support
  second.set_address("10.99.0.3:7001");
  second.clear_tunnel_key();
  f.register_node(second);
  const auto mixed = plan_for(all(), here);
  EXPECT_TRUE(mixed.has_overlay);
  EXPECT_EQ(mixed.tunnel_peers.size(), 1U);
  EXPECT_THAT(route_in(mixed, "10.77.255.3"), HasSubstr(" dev bx0 "));
}

TEST_F(host_plan, there_is_no_route_to_vms_on_a_node_with_only_local_reach) {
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

TEST_F(host_plan, traffic_to_a_relayed_node_needs_complete_checksums) {
  EXPECT_FALSE(on(1).software_checksums);
  auto second = fixture::node_of(2);
  second.set_level(1);
  second.set_incarnation(2);
  second.set_address("10.99.0.2:7001");
  state::set_reach(second, routed);
  second.set_relayed(true);
  f.register_node(second);
  EXPECT_TRUE(on(1).software_checksums);
  EXPECT_FALSE(on(2).software_checksums) << "the other nodes accept partial checksums";
  second.set_incarnation(3);
  second.set_tunnel_key(std::string(32, 'k'));
  f.register_node(second);
  EXPECT_TRUE(on(1).software_checksums) << "node 1 has no tunnel to node 2";
  const host with{.self = node_id{1}, .address = "10.99.0.1", .has_tunnel = true};
  EXPECT_FALSE(plan_for(all(), with).software_checksums);
}

TEST_F(host_plan, ipv6_uses_the_same_paths_if_both_hosts_have_it) {
  begin(routed4, 0xc253d65d45000001U);
  create("web", 1);
  create("db", 2);
  create("old", 3);
  EXPECT_EQ(f.vm("db").nics(0).address6(), "fdc2:53d6:5d45::a4d:3");
  const host here{.self = node_id{1}, .address = "10.99.0.1", .has_ipv6 = true};
  const auto with = plan_for(all(), here);
  EXPECT_EQ(route_in(with, "fdc2:53d6:5d45::a4d:3"),
            "route replace fdc2:53d6:5d45::a4d:3 via fdc2:53d6:5d45::a4d:ff02 dev bx0 onlink src "
            "fdc2:53d6:5d45::a4d:ff01 proto 77");
  EXPECT_EQ(route_in(with, "fdc2:53d6:5d45::a4d:4"), "none");
  EXPECT_THAT(
      tables_of(with),
      AllOf(HasSubstr("table ip6 blixard {"), HasSubstr("\"bxt0a4d0002\" . fdc2:53d6:5d45::a4d:2"),
            HasSubstr(" { fdc2:53d6:5d45::a4d:2, fdc2:53d6:5d45::a4d:3 }")));
  EXPECT_THAT(on(1).filter, Not(HasSubstr("ip6"))) << "this host has no IPv6";
  for (const bool deny : {true, false}) {
    pb::Command shut;
    auto& rule = *shut.mutable_rule_create();
    rule.set_name(deny ? "shut" : "open");
    rule.set_from_addresses("10.77.0.3/32");
    rule.set_deny(deny);
    ASSERT_EQ(f.run(shut).error(), 0U);
  }
  const auto ruled = plan_for(all(), here).filter;
  const std::string begin = "ip6 daddr @s[0-9a-f]+ ip6 saddr . fdc2:53d6:5d45::a4d:3/128 . ";
  EXPECT_THAT(ruled, ContainsRegex(begin + "reject"));
  EXPECT_THAT(ruled, Not(ContainsRegex(begin + "accept")))
      << "an allow rule for an IPv4 address does not open IPv6";
  const auto d = directory_for(all(), here);
  const auto& web = d.slots().begin()->second;
  EXPECT_EQ(d.look_up(web, "db.vm.internal")->addresses6,
            (std::vector<ipv6>{*parse_ipv6("fdc2:53d6:5d45::a4d:3")}));
  EXPECT_EQ(d.look_up(web, "old.vm.internal")->addresses6, std::vector<ipv6>{});
}

TEST_F(host_plan, a_published_port_reaches_its_vm_from_every_node) {
  create("web", 1);
  for (const std::uint64_t node : {1, 2})
    EXPECT_THAT(on(node).filter, HasSubstr("tcp . 8080 : 10.77.0.2 . 80"));
}

TEST_F(host_plan, a_vm_with_a_health_check_has_its_name_and_ports_only_while_it_is_healthy) {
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
    auto one = f.vm_report_for("web", pb::PHASE_RUNNING);
    one.set_health(health);
    f.report(1, one);
    const auto names = directory_for(all(), {.self = node_id{1}});
    auto caller = names.slots().begin()->second;
    EXPECT_EQ(names.look_up(caller, "web.vm.internal")->addresses.size(), 1U)
        << "a VM always resolves its own name";
    caller.offered.hostname = "db";
    EXPECT_EQ(names.look_up(caller, "web.vm.internal")->addresses.empty(),
              health != pb::HEALTH_WELL);
    EXPECT_EQ(on(2).filter.find("tcp . 8080") == std::string::npos, health != pb::HEALTH_WELL);
  }
}

TEST_F(host_plan, in_a_private_namespace_a_published_port_takes_precedence_over_a_localhost_port) {
  create("web", 2);
  auto spec = fixture::spec_of("private");
  spec.add_ports()->set_host(8080);
  spec.mutable_ports(0)->set_guest(80);
  f.create(spec, 1);
  const auto own = plan_for(all(), {.self = node_id{1}, .in_private_namespace = true}).filter;
  const auto chain = own.substr(own.find("chain ports_in "));
  const auto published = chain.find("map @published");
  const auto forwarded = chain.find("iifname \"tap0\" dnat ip to tcp dport map @forwarded");
  ASSERT_NE(forwarded, std::string::npos);
  EXPECT_LT(published, forwarded) << "the LAN would reach a port meant only for 127.0.0.1";
  EXPECT_THAT(hidden_ports(seen_by(node_id{1}, all()), node_id{1}), ::testing::ElementsAre(8080));
  EXPECT_THAT(hidden_ports(seen_by(node_id{2}, all()), node_id{2}), ::testing::IsEmpty());
}

TEST_F(host_plan, the_firewall_applies_on_the_vms_node_and_rules_open_it) {
  create("web", 1);
  create("db", 2);
  create("db", 2, "shop");
  const auto set_with = [this](const std::string& addresses) {
    const auto plan = on(1);
    for (const auto& [name, members] : plan.policies[0].sets.members)
      if (members.joined(", ") == addresses) return "@" + name;
    return "none with " + addresses;
  };
  const auto ours = set_with("10.77.0.2, 10.77.0.3");
  EXPECT_THAT(on(1).filter, HasSubstr("10.77.0.2 : jump from_" + ours.substr(1)));
  pb::Command c;
  auto& rule = *c.mutable_rule_create();
  rule.set_name("in");
  rule.set_from_tenant("shop");
  rule.add_ports()->set_first(80);
  rule.mutable_ports(0)->set_last(80);
  ASSERT_EQ(f.run(c).error(), 0U);
  EXPECT_THAT(on(1).filter, ContainsRegex("ip daddr @s[0-9a-f]+ ip saddr " + set_with("10.77.0.4") +
                                          " tcp dport . 80 . accept"));
  EXPECT_THAT(on(3).filter, Not(HasSubstr("dport { 80 }")))
      << "the rule applies to no VM on node 3";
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
  EXPECT_EQ(with.policies[0].sets.members.size(), without.policies[0].sets.members.size() + 1)
      << "one set for the tenant's VMs on one network, and one for all networks";
  EXPECT_LT(with.filter.size(), without.filter.size() + 999 * 120);
  add_rule(999, false);
  const auto change = ruleset_change(with.routed_rules(), on(1).routed_rules());
  EXPECT_THAT(change, HasSubstr(" 998, 1000 } accept"));
  EXPECT_THAT(change, Not(HasSubstr("10.77."))) << "no VM address is sent again";
  EXPECT_THAT(change, Not(HasSubstr("delete")));
}

TEST_F(host_plan, existing_connections_are_evaluated_as_the_firewall_table_would) {
  create("web", 1);  // publishes host port 8080 to its port 80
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
  const flow_checker evaluator{plan.policies[0], {bytes("10.99.0.1"), bytes("10.77.255.1")}};
  constexpr std::uint8_t tcp = 6, udp = 17, icmp = 1;
  struct {
    const char* what;
    std::uint8_t protocol;
    std::string from, to;
    std::uint16_t port;
    std::string reply_from;
    std::uint16_t reply_from_port;
    std::string reply_to;
    bool is_valid;
  } const all[] = {
      {"within a tenant", tcp, "10.77.0.2", "10.77.0.3", 5432, "10.77.0.3", 5432, "10.77.0.2",
       true},
      {"from another tenant", tcp, "10.77.0.4", "10.77.0.3", 5432, "10.77.0.3", 5432, "10.77.0.4",
       false},
      {"denied by a rule", udp, "10.77.0.2", "10.77.0.3", 53, "10.77.0.3", 53, "10.77.0.2", false},
      {"from the LAN", icmp, "10.99.0.77", "10.77.0.3", 0, "10.77.0.3", 0, "10.99.0.77", false},
      {"from a node", tcp, "10.77.255.2", "10.77.0.3", 22, "10.77.0.3", 22, "10.77.255.2", true},
      {"to the outside by NAT", icmp, "10.77.0.2", "9.9.9.9", 0, "9.9.9.9", 0, "10.99.0.1", true},
      {"to the outside without NAT", icmp, "10.77.0.2", "9.9.9.9", 0, "9.9.9.9", 0, "10.77.0.2",
       false},
      {"to a published port", tcp, "10.99.0.77", "10.99.0.1", 8080, "10.77.0.2", 80, "10.99.0.77",
       true},
      {"to a published port, but answered by the host", tcp, "10.99.0.77", "10.99.0.1", 8080,
       "10.99.0.1", 8080, "10.99.0.77", false},
      {"to another port of the host", tcp, "10.99.0.77", "10.99.0.1", 22, "10.99.0.1", 22,
       "10.99.0.77", true},
      {"UDP to a port that was unpublished", udp, "10.99.0.77", "10.99.0.1", 514, "10.77.0.3", 514,
       "10.99.0.77", false},
      {"TCP to a port that was unpublished, which may continue", tcp, "10.99.0.77", "10.99.0.1",
       514, "10.77.0.3", 514, "10.99.0.77", true},
      {"from the host itself", udp, "10.99.0.1", "10.77.0.3", 53, "10.77.0.3", 53, "10.99.0.1",
       true},
      {"between unrelated addresses", tcp, "172.17.0.2", "9.9.9.9", 443, "9.9.9.9", 443,
       "172.17.0.2", true}};
  for (const auto& a : all)
    EXPECT_EQ(evaluator.is_valid({.protocol = a.protocol,
                                  .from = bytes(a.from),
                                  .to = bytes(a.to),
                                  .to_port = a.port,
                                  .reply_from = bytes(a.reply_from),
                                  .reply_to = bytes(a.reply_to),
                                  .reply_from_port = a.reply_from_port}),
              a.is_valid)
        << a.what;
}

TEST_F(host_plan, unused_addresses_of_a_network_are_unreachable) {
  EXPECT_EQ(route_in(on(1), "unreachable 10.77.0.0/16"),
            "route replace unreachable 10.77.0.0/16 metric 4294967295 proto 77");
}

TEST_F(host_plan, a_network_with_conflicting_addresses_is_not_configured) {
  create("web", 1);
  const auto here = plan_for(all(), {.self = node_id{1}, .unavailable_networks = {"default"}});
  EXPECT_THAT(here.taps, ::testing::ElementsAre("bxt0a4d0002")) << "the VM still has its tap open";
  for (const auto& [name, s] : here.steps) EXPECT_THAT(s.make, Not(HasSubstr("10.77."))) << name;
  EXPECT_THAT(tables_of(here) + here.routes.joined("\n"), Not(HasSubstr("10.77.")));
}

TEST_F(host_plan, a_guest_reaches_neither_the_cluster_ports_nor_the_overlay_between_hosts) {
  EXPECT_THAT(on(1).filter,
              AllOf(HasSubstr("iifname \"bxt*\" tcp dport { 7001 } reject"),
                    HasSubstr("iifname @between ip saddr != @nodes tcp dport { 7001 } reject"),
                    HasSubstr("ip daddr { 169.254.0.0/16, "),
                    HasSubstr("udp dport 4789 ip daddr != @inside drop"),
                    HasSubstr("udp dport 4789 ip daddr @nodes drop"),
                    HasSubstr("udp dport 4789 fib daddr type local drop"),
                    HasSubstr("iifname != \"lo\" ip saddr @inside ip daddr @inside drop")));
  const auto own =
      plan_for(all(), {.self = node_id{1}, .in_private_namespace = true, .own_ports = {7001}});
  EXPECT_THAT(own.filter, HasSubstr("oifname \"tap0\" tcp dport { 7001 } reject"));
}

TEST_F(host_plan, cloud_metadata_services_are_blocked_for_guests) {
  begin(routed, 0xc253d65d45000001U);
  host here{.self = node_id{1}, .has_ipv6 = true};
  const auto filter = plan_for(all(), here).filter;
  for (const auto one : cloud_services4) EXPECT_THAT(filter, HasSubstr(std::string{one}));
  for (const auto one : cloud_services6) EXPECT_THAT(filter, HasSubstr(std::string{one}));
  const host_routes routes{{"10.1.1.0/24", "", "eth0"}, {"0.0.0.0/0", "10.1.1.1", "eth0"}};
  EXPECT_EQ(cloud_router(routes, "CloudStack KVM Hypervisor"), "10.1.1.1");
  EXPECT_EQ(cloud_router(routes, "Standard PC (Q35 + ICH9, 2009)"), "");
  here.cloud_router = "10.1.1.1";
  EXPECT_THAT(plan_for(all(), here).filter,
              HasSubstr("ip daddr 10.1.1.1 tcp dport { 80, 8080 } drop"));
}

TEST_F(host_plan, the_firewall_works_on_a_kernel_without_per_guest_limits) {
  create("web", 1);
  const auto filter = plan_for(all(), {.self = node_id{1}, .supports_guest_limits = false}).filter;
  for (const char* what : {"asking", "busy", "crowded"}) {
    EXPECT_THAT(filter, Not(HasSubstr(what)));
    EXPECT_THAT(on(1).filter, HasSubstr(what));
  }
  EXPECT_THAT(filter, HasSubstr("iifname . ip saddr != @seats drop"));
}

TEST_F(host_plan, a_vms_connection_limit_is_divided_among_its_addresses) {
  begin_with_two_links();
  EXPECT_THAT(
      plan_for(all(), {.self = node_id{1}, .has_ipv6 = true, .connections_max = 400}).filter,
      AllOf(
          ContainsRegex("set sharing2 [^\n]*\"bxt0a4d0002\", \"bxt0a58"),
          HasSubstr("iifname @sharing2 ct state new add @busy { ip6 saddr ct count over 100 }"),
          HasSubstr("iifname != @sharing ct state new add @busy { ip saddr ct count over 200 }")));
}

TEST_F(host_plan, a_host_enables_forwarding_only_if_it_has_traffic_to_forward) {
  EXPECT_FALSE(on(1).forwards);
  create("db", 1);
  EXPECT_TRUE(on(1).forwards);
  EXPECT_FALSE(on(2).forwards);
  create("web", 1);
  EXPECT_TRUE(on(2).forwards) << "node 2 forwards the published port to the VM";
}

TEST_F(host_plan, only_taps_of_vms_with_localhost_ports_accept_packets_from_localhost) {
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
  EXPECT_THAT(
      here.steps.at("1 " + *here.taps.begin()).make,
      AllOf(HasSubstr(" address fe:ff:ff:ff:ff:ff "), HasSubstr(" mtu 9000 master br0 up")));
  EXPECT_THAT(here.bridge_filter, HasSubstr("\"" + *here.taps.begin() + "\" . " +
                                            hex_encode(f.vm("web").nics(0).mac(), ":")))
      << "the VM may use only its own MAC address";
  EXPECT_EQ(on(2).bridge_filter, "");
}

TEST_F(host_plan, a_vlan_on_a_host_bridge_gets_a_dedicated_bridge) {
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
  EXPECT_THAT(wanted_bridges(seen_by(node_id{1}, all()), node_id{1}),
              ::testing::ElementsAre("br0"));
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

TEST_F(host_plan, a_vm_can_use_a_bridge_without_a_network_definition) {
  auto spec = fixture::spec_of("web");
  spec.add_nics()->set_network("bridge:br0");
  f.create(spec, 1);
  EXPECT_THAT(wanted_bridges(seen_by(node_id{1}, all()), node_id{1}),
              ::testing::ElementsAre("br0"));
  EXPECT_THAT(wanted_bridges(seen_by(node_id{2}, all()), node_id{2}), ::testing::IsEmpty());
  const auto with = plan_for(all(), {.self = node_id{1}, .bridges = {{"br0", 1500}}});
  ASSERT_EQ(with.taps.size(), 1U);
  EXPECT_THAT(with.steps.at("1 " + *with.taps.begin()).make, HasSubstr("master br0 up"));
  EXPECT_THAT(on(1).steps.at("1 " + *with.taps.begin()).make, Not(HasSubstr("master")))
      << "this host has no br0 yet";
}

TEST_F(host_plan, an_additional_nic_reaches_only_its_own_network) {
  begin_with_two_links();
  const auto vm = f.vm("web");
  ASSERT_EQ(vm.nics_size(), 2);
  EXPECT_THAT(vm.nics(1).address6(), HasSubstr("::a58:"));
  const host here{.self = node_id{1}, .address = "10.99.0.1", .has_ipv6 = true};
  EXPECT_NE(route_in(plan_for(all(), here), vm.nics(1).address6()), "none");
  const auto d = directory_for(all(), here);
  EXPECT_FALSE(d.slots().at(vm::tap_name(vm.nics(0).mac())).only6);
  const auto only = d.slots().at(vm::tap_name(vm.nics(1).mac())).only6;
  ASSERT_TRUE(only);
  EXPECT_EQ(to_text(only->first) + "/" + std::to_string(only->bits), "fdc2:53d6:5d45::a58:0/120");
}

TEST_F(host_plan, a_vm_status_report_does_not_change_the_network_state) {
  create("web", 1);
  auto seen = seen_by(node_id{1}, all());
  const auto is_same = [&] { return seen.advance(all(), ignore_vm) == state_change::none; };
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
  EXPECT_FALSE(is_same()) << "firewall rules select VMs by label";
  c.mutable_rule_create()->set_name("open");
  ASSERT_EQ(f.run(c).error(), 0U);
  EXPECT_FALSE(is_same());
  f.node_down(2);
  EXPECT_FALSE(is_same());
}

TEST_F(host_plan, names_are_resolved_in_the_callers_tenant) {
  create("web", 1);
  create("db", 2);
  create("db", 2, "shop");
  const auto d = directory_for(all(), {.self = node_id{1}});
  const auto& web = d.slots().at("bxt0a4d0002");
  EXPECT_EQ(d.look_up(web, "db.vm.internal")->addresses, (std::vector<ipv4>{0x0a4d0003}));
  EXPECT_EQ(d.look_up(web, "db.shop.vm.internal")->addresses, std::vector<ipv4>{});
  EXPECT_EQ(d.look_up(web, "nobody.vm.internal")->addresses, std::vector<ipv4>{});
  EXPECT_EQ(d.look_up(web, "vm.internal")->addresses, std::vector<ipv4>{});
  EXPECT_FALSE(d.look_up(web, "example.org"));
  EXPECT_FALSE(d.look_up(web, "othervm.internal"));
}

TEST_F(host_plan, the_address_of_a_removed_node_is_no_longer_trusted) {
  EXPECT_THAT(on(1).filter, HasSubstr("10.99.0.2"));
  f.node_down(2);
  const auto removal =
      state::testing::from_text<pb::ConfChange>("changes { op: CONF_REMOVE node: 2 }");
  f.apply_bytes(removal.SerializeAsString(), entry_kind::conf);
  EXPECT_THAT(on(1).filter, Not(HasSubstr("10.99.0.2")));
}

TEST_F(host_plan, a_forwarded_port_does_not_take_a_port_that_another_vm_has) {
  create("web", 2);
  const auto forward = [&](const std::string& name, std::uint32_t host, std::uint32_t guest) {
    auto spec = fixture::spec_of(name);
    spec.add_ports()->set_host(host);
    spec.mutable_ports(0)->set_guest(guest);
    ASSERT_EQ(f.create(spec, 1).error(), 0U);
  };
  forward("thief", 8080, 1111);
  forward("early", 2201, 2222);
  forward("owner", 2200, 3333);
  f.observe("early", pb::PHASE_RUNNING);
  auto state = all();  // `vm set early --port 2200:4444` must wait until the VM leaves the node
  auto item = *state.vms.find(vm_id{3});
  auto vm = std::make_shared<pb::Vm>(*item.vm);
  *vm->mutable_runs_as() = vm->spec();
  vm->set_outgrown(true);
  vm->mutable_spec()->mutable_ports(0)->set_host(2200);
  vm->mutable_spec()->mutable_ports(0)->set_guest(4444);
  item.vm = vm;
  state.vms.put(item);
  EXPECT_THAT(plan_for(state, {.self = node_id{1}}).filter,
              AllOf(Not(HasSubstr(" . 1111")), HasSubstr(" . 2222"), HasSubstr(" . 3333")));
}

}  // namespace
}  // namespace blixard::network
