// Tests that host ports, firewall rules and network settings are refused or flagged if they
// conflict with others or can have no effect.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "tests/unit/state/live_cluster.hpp"

namespace blixard::state {
namespace {

using ::testing::Contains;
using ::testing::HasSubstr;
using ::testing::Property;

struct network_conflicts : testing::live_cluster {
  void SetUp() override { join_node(1); }
  std::string refusal(const std::string& command) { return run_text(command).message(); }
  std::string create(const std::string& name, const std::string& more,
                     const std::string& how = {}) {
    return refusal("vm_create { spec { name: '" + name + "' desired: DESIRED_STOPPED " + more +
                   " } " + how + " }");
  }
  std::string set(const std::string& name, const std::string& spec, int field) {
    return refusal("vm_set { name: '" + name + "' spec { " + spec +
                   " } fields: " + std::to_string(field) + " }");
  }
  std::string warning(const std::string& rule) {
    const auto answer = run_text("rule_create { " + rule + " }");
    return answer.error() != 0 ? answer.message() : answer.rules().items(0).warning();
  }

  const std::string publish = "publish { host: 8080 guest: 80 }";
  const std::string forward = "ports { host: 8080 guest: 80 }";
  const std::string lab = "network_create { name: 'lab' subnet: '10.88.0.0/24' }";
};

TEST_F(network_conflicts, a_published_port_cannot_be_forwarded_by_another_vm) {
  ASSERT_EQ(create("web", publish), "");
  EXPECT_EQ(create("other", forward), "VM 'web' publishes port 8080");
  EXPECT_EQ(create("other", "ports { host: 7001 guest: 22 }"), "nodes listen on port 7001");
  ASSERT_EQ(create("other", ""), "");
  EXPECT_EQ(set("other", forward, pb::VmSpec::kPortsFieldNumber), "VM 'web' publishes port 8080");
  ASSERT_EQ(create("restored", forward, "restored {}"), "");
  EXPECT_TRUE(f.vm("restored").spec().ports().empty());
  f.delete_now("web");
  EXPECT_EQ(set("other", forward, pb::VmSpec::kPortsFieldNumber), "");
}

TEST_F(network_conflicts, a_forwarded_port_can_be_published_by_another_vm_only_for_udp) {
  ASSERT_EQ(create("first", forward), "");
  EXPECT_EQ(create("web", publish), "VM 'first' forwards port 8080");
  ASSERT_EQ(create("web", "publish { host: 8080 guest: 80 udp: true }"), "");
  EXPECT_EQ(set("web", publish, pb::VmSpec::kPublishFieldNumber), "VM 'first' forwards port 8080");
  EXPECT_EQ(create("second", forward), "") << "it will run on another node";
  ASSERT_EQ(create("restored", publish, "restored {}"), "");
  EXPECT_TRUE(f.vm("restored").spec().publish().empty());
}

TEST_F(network_conflicts, a_vm_publishes_a_limited_number_of_ports) {
  std::string most;
  for (int port = 10'000; port < 11'000; ++port)
    most += "publish { host: " + std::to_string(port) + " guest: 80 } ";
  EXPECT_EQ(create("web", most + publish), "a VM can publish at most 1000 ports");
  ASSERT_EQ(create("web", most), "");
  EXPECT_EQ(refusal("vm_set { name: 'web' spec { " + publish + " } }"),
            "a VM can publish at most 1000 ports");
}

TEST_F(network_conflicts, an_undeleted_vm_comes_back_without_a_port_that_was_taken) {
  for (const bool published : {true, false}) {
    ASSERT_EQ(create("old", published ? publish : forward), "");
    f.act("old", pb::VM_DELETE);
    ASSERT_EQ(create("new", published ? forward : publish), "");
    const auto back = run_text("vm_undelete { which { name: 'old' } }").vm();
    EXPECT_EQ(back.spec().publish_size() + back.spec().ports_size(), 0);
    EXPECT_THAT(back.events(), Contains(Property(&pb::VmEvent::text,
                                                 HasSubstr(published ? "--publish" : "--port"))));
    f.delete_now("old");
    f.delete_now("new");
  }
}

TEST_F(network_conflicts, a_network_is_deleted_only_after_its_rules) {
  run_text(lab);
  run_text("rule_create { name: 'guests-in' network: 'lab' from_tenant: 'guests' }");
  const auto refused = run_text("network_delete: 'lab'");
  EXPECT_EQ(refused.message(), "network 'lab' is in use by rule 'guests-in'");
  EXPECT_THAT(refused.hint(), HasSubstr("`rule delete guests-in`"));
  run_text("rule_delete: 'guests-in'");
  EXPECT_EQ(refusal("network_delete: 'lab'"), "");
}

TEST_F(network_conflicts, a_rule_that_an_earlier_release_left_behind_opens_no_new_network) {
  testing::fixture old;
  std::swap(f, old);
  auto node = testing::fixture::node_of(1);
  node.set_level(limits::level);
  f.register_node(node);
  run_text("cluster_level { level: 2 }");
  run_text(lab);
  run_text("rule_create { name: 'guests-in' network: 'lab' from_tenant: 'guests' }");
  ASSERT_EQ(refusal("network_delete: 'lab'"), "");
  run_text("cluster_level { level: 3 }");
  EXPECT_EQ(f.ask(testing::from_text<pb::Query>("rule_list {}")).rules().items(0).warning(),
            "network 'lab' was deleted");
  EXPECT_THAT(refusal(lab), HasSubstr("rule 'guests-in'"));
}

TEST_F(network_conflicts, a_bridge_refuses_the_settings_that_its_lan_decides) {
  for (const std::string setting : {"dns: '9.9.9.9'", "nat: false", "reserved: '10.0.0.9'"})
    EXPECT_THAT(refusal("network_create { name: 'lan' bridge: 'br0' " + setting + " }"),
                HasSubstr("has no effect on a bridge"));
  ASSERT_EQ(refusal("network_create { name: 'lan' bridge: 'br0' }"), "");
  EXPECT_THAT(refusal("network_set { network { name: 'lan' nat: false } fields: 5 }"),
              HasSubstr("--nat has no effect"));
  EXPECT_EQ(refusal("network_set { network { name: 'lan' tenants: 'shop' } fields: 12 }"), "");
}

TEST_F(network_conflicts, a_rule_without_effect_is_refused_or_flagged) {
  EXPECT_THAT(warning("name: 'a' to { key: 'tier' value: 'web' } to { key: 'tier' value: 'db' }"),
              HasSubstr("label 'tier' can have only one value"));
  EXPECT_THAT(warning("name: 'a' from_tenant: 'crm' from_addresses: '10.0.0.0/8'"),
              HasSubstr("not both"));
  EXPECT_EQ(warning("name: 'a' from_tenant: 'crm'"), "no VM matches its destination yet");
  create("web", "");
  EXPECT_EQ(warning("name: 'b' from_tenant: 'crm'"), "no VM matches its source yet");
  create("app", "tenant: 'crm'");
  EXPECT_THAT(warning("name: 'c' network: 'default'"), HasSubstr("without a rule"));
  EXPECT_EQ(warning("name: 'low' deny: true from_tenant: 'crm' ports { first: 1 last: 1023 }"), "");
  EXPECT_EQ(warning("name: 'd' from_tenant: 'crm' ports { first: 22 last: 22 }"),
            "rule 'low' denies all of this traffic");
  EXPECT_EQ(warning("name: 'e' from_tenant: 'crm' ports { first: 1000 last: 2000 }"), "");
  EXPECT_EQ(warning("name: 'f' from_addresses: '10.0.0.0/8' ports { first: 22 last: 22 }"), "");
}

}  // namespace
}  // namespace blixard::state
