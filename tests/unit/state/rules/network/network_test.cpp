// Tests networks and address allocation. Each VM keeps the same unique address from its creation to
// its deletion.
#include "messages/domain/levels.hpp"
#include "runtime/state/rules/network/networks.hpp"

#include <gmock/gmock.h>

#include <set>

#include "runtime/state/core/level.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using testing::fixture;
using ::testing::HasSubstr;

class networks : public ::testing::Test {
 protected:
  fixture f;
  std::uint64_t incarnation = 1;

  void SetUp() override {
    for (std::uint64_t id : {1, 2}) {
      auto n = fixture::node_of(id, 1000, 1000 * testing::GiB);
      n.set_level(limits::level);
      ASSERT_EQ(code_of(f.register_node(n)), errc::ok);
    }
    pb::Command c;
    c.mutable_cluster_level()->set_level(testing::tested_level());
    ASSERT_EQ(code_of(f.run(c)), errc::ok);
  }
  static pb::Network network(const std::string& name, const std::string& subnet) {
    pb::Network n;
    n.set_name(name);
    n.set_subnet(subnet);
    return n;
  }
  pb::Answer create_network(const pb::Network& n) {
    pb::Command c;
    *c.mutable_network_create() = n;
    return f.run(c);
  }
  pb::Answer set(const pb::Network& n, std::uint32_t field) {
    pb::Command c;
    *c.mutable_network_set()->mutable_network() = n;
    c.mutable_network_set()->add_fields(field);
    return f.run(c);
  }
  pb::Answer remove(const std::string& name) {
    pb::Command c;
    c.set_network_delete(name);
    return f.run(c);
  }
  pb::Answer create(const std::string& name, const std::string& network = {},
                    const std::string& address = {}) {
    auto spec = fixture::spec_of(name);
    if (!network.empty() || !address.empty()) {
      auto& nic = *spec.add_nics();
      nic.set_network(network);
      nic.set_address(address);
    }
    return f.create(spec, 1);
  }
  std::string address_of(const std::string& name) {
    const auto vm = f.vm(name);
    return vm.nics().empty() ? "none" : vm.nics(0).address();
  }
  pb::Network show(const std::string& name) {
    pb::Query q;
    q.set_network_show(name);
    return f.ask(q).networks().items(0);
  }
};

TEST_F(networks, a_vm_keeps_its_address_from_creation_to_deletion) {
  create("web");
  create("db");
  EXPECT_EQ(address_of("web"), "10.77.0.2");
  EXPECT_EQ(f.vm("web").nics(0).mac(), std::string("\x02\xbb\x0a\x4d\x00\x02", 6));
  EXPECT_EQ(address_of("db"), "10.77.0.3");
  f.observe("web", pb::PHASE_RUNNING);
  f.act("web", pb::VM_RESTART);
  f.node_down(1);
  EXPECT_EQ(address_of("web"), "10.77.0.2");
  f.act("web", pb::VM_DELETE);
  EXPECT_EQ(create("other").vm().nics(0).address(), "10.77.0.4")
      << "a released address is not reused immediately";
  EXPECT_EQ(code_of(create("again", "", "10.77.0.2")), errc::ok)
      << "a released address can be requested explicitly";
}

TEST_F(networks, an_explicit_address_must_be_free_and_usable) {
  create("web", "", "10.77.5.5");
  const auto refused = create("db", "", "10.77.5.5");
  EXPECT_EQ(code_of(refused), errc::already_exists);
  EXPECT_EQ(refused.message(), "VM 'web' has 10.77.5.5");
  for (const char* other : {"10.77.0.0", "10.77.0.1", "10.77.255.3", "10.77.255.255", "10.78.0.5"})
    EXPECT_EQ(code_of(create("db", "", other)), errc::invalid_argument) << other;
  EXPECT_TRUE(f.vm("db").spec().name().empty());
}

TEST_F(networks, a_full_network_rejects_new_vms) {
  ASSERT_EQ(code_of(create_network(network("small", "10.88.0.0/29"))), errc::ok);
  std::set<std::string> seen;
  for (int i = 0; i < 5; ++i) {
    create("vm" + std::to_string(i), "small");
    seen.insert(address_of("vm" + std::to_string(i)));
  }
  EXPECT_EQ(seen.size(), 5U);
  EXPECT_EQ(show("small").addresses_free(), 0U);
  const auto refused = create("more", "small");
  EXPECT_EQ(code_of(refused), errc::quota_exceeded);
  EXPECT_THAT(refused.message(), HasSubstr("network 'small' has no free address"));
  f.act("vm3", pb::VM_DELETE);
  EXPECT_EQ(code_of(f.observe("vm3", pb::PHASE_DELETING)), errc::ok);
  auto gone = f.vm_report_for("vm3", pb::PHASE_DELETING);
  gone.set_gone(true);
  f.report(1, gone);
  EXPECT_EQ(code_of(create("more", "small")), errc::ok) << "the released address is reused";
}

TEST_F(networks, reserved_addresses_are_assigned_only_on_request) {
  auto n = network("small", "10.88.0.0/29");
  n.add_reserved("10.88.0.2-10.88.0.5");
  create_network(n);
  create("web", "small");
  EXPECT_EQ(address_of("web"), "10.88.0.6");
  EXPECT_EQ(code_of(create("db", "small")), errc::quota_exceeded);
  EXPECT_EQ(code_of(create("db", "small", "10.88.0.3")), errc::ok);
}

TEST_F(networks, a_network_in_use_cannot_be_deleted_or_change_its_subnet) {
  create_network(network("shop", "10.88.0.0/24"));
  create("web", "shop");
  EXPECT_THAT(remove("shop").message(), HasSubstr("in use by 1 VM"));
  EXPECT_EQ(code_of(set(network("shop", "10.89.0.0/24"), pb::Network::kSubnetFieldNumber)),
            errc::invalid_state);
  EXPECT_EQ(code_of(set(network("default", "10.90.0.0/16"), pb::Network::kSubnetFieldNumber)),
            errc::ok)
      << "no VM has an address in this network";
  create("db");
  EXPECT_EQ(address_of("db").substr(0, 6), "10.90.");
  EXPECT_EQ(code_of(remove("default")), errc::invalid_state);
}

TEST_F(networks, overlapping_and_unusable_subnets_are_rejected) {
  for (const char* subnet : {"10.77.8.0/24", "10.0.0.0/8", "127.0.0.0/24", "224.0.0.0/24",
                             "10.88.0.1/24", "10.88.0.0/30", "169.254.0.0/16", "x"})
    EXPECT_NE(code_of(create_network(network("shop", subnet))), errc::ok) << subnet;
  EXPECT_EQ(code_of(create_network(network("shop", "10.88.0.0/24"))), errc::ok);
  EXPECT_EQ(code_of(create_network(network("shop", "10.89.0.0/24"))), errc::already_exists);
}

TEST_F(networks, a_new_subnet_must_not_contain_the_address_of_a_node) {
  auto n = fixture::node_of(3);
  n.set_level(limits::level);
  n.set_address("10.77.9.9:7001");
  ASSERT_EQ(code_of(f.register_node(n)), errc::ok);
  n = fixture::node_of(4);
  n.set_level(limits::level);
  n.set_address("10.88.0.9:7001");
  ASSERT_EQ(code_of(f.register_node(n)), errc::ok);
  EXPECT_THAT(create_network(network("shop", "10.88.0.0/24")).message(),
              HasSubstr("node 4 has 10.88.0.9"));
  EXPECT_EQ(code_of(create_network(network("shop", "10.88.1.0/24"))), errc::ok);
  auto usual = network("default", "");
  usual.add_dns("10.99.0.1");
  EXPECT_EQ(code_of(set(usual, pb::Network::kDnsFieldNumber)), errc::ok)
      << "an existing subnet is not checked again";
}

TEST_F(networks, a_vm_can_be_on_several_networks) {
  create_network(network("shop", "10.88.0.0/24"));
  auto lan = network("lan", "");
  lan.set_bridge("br0");
  ASSERT_EQ(code_of(create_network(lan)), errc::ok);
  auto spec = fixture::spec_of("web");
  for (const char* name : {"default", "shop", "lan"}) spec.add_nics()->set_network(name);
  spec.mutable_nics(0)->set_address("10.88.0.9");
  const auto created = f.create(spec, 1);
  ASSERT_EQ(code_of(created), errc::ok) << created.message();
  const auto vm = f.vm("web");
  ASSERT_EQ(vm.nics_size(), 3);
  EXPECT_EQ(vm.nics(0).address().substr(0, 6), "10.77.");
  EXPECT_EQ(vm.nics(1).address(), "10.88.0.9")
      << "the address goes to the NIC whose subnet contains it";
  EXPECT_EQ(vm.nics(2).address(), "") << "the LAN assigns the address";
  EXPECT_EQ(vm.nics(2).mac().size(), 6U);
  EXPECT_EQ(code_of(remove("lan")), errc::invalid_state);
  spec.set_name("db");
  spec.mutable_nics(0)->clear_address();
  spec.add_nics()->set_network("shop");
  EXPECT_EQ(code_of(f.create(spec, 1)), errc::invalid_argument) << "two NICs on the same network";
}

TEST_F(networks, a_bridged_network_can_use_a_vlan_if_the_feature_level_supports_it) {
  auto lan = network("dmz", "");
  lan.set_bridge("br0/20");
  const auto created = create_network(lan);
  if (testing::tested_level() < vlan_level) {
    EXPECT_EQ(code_of(created), errc::invalid_argument)
        << "older members would put the VMs on the untagged network";
    return;
  }
  ASSERT_EQ(code_of(created), errc::ok) << created.message();
  EXPECT_EQ(created.networks().items(0).bridge(), "br0");
  EXPECT_EQ(created.networks().items(0).vlan(), 20U);
  for (const char* other : {"br0/0", "br0/4095", "br0/", "br0/x", "br0/2/3", "/20"}) {
    auto wrong = network("wrong", "");
    wrong.set_bridge(other);
    EXPECT_EQ(code_of(create_network(wrong)), errc::invalid_argument) << other;
  }
}

TEST_F(networks, a_vm_can_use_a_host_bridge_without_a_network) {
  EXPECT_EQ(code_of(create("web", "bridge:br0")), errc::ok);
  EXPECT_EQ(f.vm("web").nics(0).network(), "bridge:br0");
  EXPECT_EQ(address_of("web"), "") << "the LAN assigns the address";
  for (const char* name : {"bridge:", "bridge:a/b", "bridge:longer-than-a-link"})
    EXPECT_EQ(code_of(create("db", name)), errc::not_found) << name;
  EXPECT_EQ(code_of(create("db", "bridge:br0", "10.0.0.5")), errc::invalid_argument);
  auto spec = fixture::spec_of("db");
  spec.add_nics()->set_network("bridge:br0");
  spec.add_publish()->set_host(8080);
  spec.mutable_publish(0)->set_guest(80);
  EXPECT_THAT(
      f.create(spec, 1).message(),
      HasSubstr(testing::worded("its addresses are assigned by the LAN", "the LAN gives them")));
}

TEST_F(networks, a_published_port_belongs_to_one_vm) {
  const auto with = [&](const std::string& name, std::uint32_t host, bool udp) {
    auto spec = fixture::spec_of(name);
    auto& p = *spec.add_publish();
    p.set_host(host);
    p.set_guest(80);
    p.set_udp(udp);
    return f.create(spec, 1);
  };
  EXPECT_EQ(code_of(with("web", 8080, false)), errc::ok);
  EXPECT_EQ(with("db", 8080, false).message(), "VM 'web' publishes port 8080");
  EXPECT_EQ(code_of(with("dns", 8080, true)), errc::ok);
  EXPECT_EQ(with("db", 7001, false).message(), "nodes listen on port 7001");
}

TEST_F(networks, vm_reach_explains_what_blocks_traffic_between_two_vms) {
  const auto reach = [&] {
    pb::Query q;
    q.mutable_vm_reach()->set_name("web");
    q.mutable_vm_reach()->set_to("db");
    q.mutable_vm_reach()->set_port(5432);
    std::string all;
    const auto answer = f.ask(q);
    for (const auto& line : answer.lines().lines()) all += line + "\n";
    return answer.lines().listener().empty() ? all
                                             : all + "to be tried at " + answer.lines().listener();
  };
  const auto on = [&](std::uint64_t node, const char* network) {
    auto n = fixture::node_of(node, 1000, 1000 * testing::GiB);
    n.set_level(limits::level);
    n.set_incarnation(++incarnation);
    n.set_network(network);
    n.set_network_reason("well; but a firewall drops it");
    f.register_node(n);
  };
  on(1, "routed");
  on(2, "routed");
  create("web");
  EXPECT_EQ(code_of(f.create(fixture::spec_of("db"), 2)), errc::ok);
  f.observe("web", pb::PHASE_RUNNING);
  EXPECT_THAT(reach(), HasSubstr("'db' is "));
  f.observe("db", pb::PHASE_RUNNING);
  EXPECT_THAT(reach(), HasSubstr("is allowed: VMs of one tenant"));
  EXPECT_THAT(reach(), HasSubstr("on node 2: a firewall drops it"));
  EXPECT_THAT(reach(), HasSubstr("to be tried at 10.77.0.3"));
  pb::Command shut;
  shut.mutable_rule_create()->set_name("shut");
  shut.mutable_rule_create()->set_deny(true);
  ASSERT_EQ(code_of(f.run(shut)), errc::ok);
  EXPECT_THAT(reach(), HasSubstr("rule 'shut' denies traffic"));
  on(2, "local");
  EXPECT_THAT(reach(), HasSubstr("'db' is on node 2, whose VMs have no connection to VMs on"));
  on(2, "restricted");
  EXPECT_THAT(reach(), HasSubstr("whose VMs do not reach each other"));
}

TEST_F(networks, rules_are_rejected_on_a_bridged_network) {
  pb::Network lan;
  lan.set_name("lan");
  lan.set_bridge("br0");
  create_network(lan);
  for (const char* network : {"lan", "bridge:br0"}) {
    pb::Command c;
    c.mutable_rule_create()->set_name("in");
    c.mutable_rule_create()->set_network(network);
    EXPECT_THAT(f.run(c).message(), HasSubstr(testing::tested_level() >= lans_level
                                                  ? "whose firewall is off"
                                                  : testing::worded("where rules do not apply",
                                                                    "on which no rules hold")));
  }
}

TEST_F(networks, missing_guest_addresses_are_recorded_if_the_feature_level_supports_it) {
  create("web");
  auto one = f.vm_report_for("web", pb::PHASE_RUNNING);
  f.report(1, one);
  one.set_missing_addresses(pb::MISSING_ALL);
  f.report(1, one);
  const bool is_recorded = testing::tested_level() >= missing_addresses_level;
  EXPECT_EQ(f.vm("web").missing_addresses(), is_recorded ? pb::MISSING_ALL : pb::MISSING_NONE);
  EXPECT_EQ(address_of("web"), "10.77.0.2") << "the address stays reserved";
}

TEST_F(networks, vms_from_the_first_release_get_an_address_when_they_restart) {
  fixture old;
  auto n = fixture::node_of(1);
  n.set_level(limits::level);
  old.register_node(n);
  old.create("web", 1);
  EXPECT_TRUE(old.vm("web").nics().empty());
  pb::Command c;
  c.mutable_cluster_level()->set_level(testing::tested_level());
  old.run(c);
  EXPECT_TRUE(old.vm("web").nics().empty()) << "the VM keeps running without an address";
  old.act("web", pb::VM_RESTART);
  EXPECT_EQ(old.vm("web").nics_size(), 1);
}

TEST(address_plan, node_addresses_are_derived_from_node_ids_and_are_unique) {
  fixture f;
  for (std::uint64_t id : {1, 3, 254, 255, 256, 5000, 9095}) f.register_node(id);
  const auto plan = *address_plan::of(initial_default_network());
  const auto found = node_addresses(*f.sm.inventory(), plan);
  EXPECT_EQ(to_text(found.at(node_id{3})), "10.77.255.3");
  EXPECT_EQ(to_text(found.at(node_id{254})), "10.77.255.254");
  EXPECT_EQ(to_text(found.at(node_id{256})), "10.77.254.255");
  std::set<ipv4> all;
  for (const auto& [id, address] : found) {
    EXPECT_TRUE(plan.nodes()->has(address)) << to_text(address);
    all.insert(address);
  }
  EXPECT_EQ(all.size(), 7U);
}

}  // namespace
}  // namespace blixard::state
