// Tests which firewall rules and policies are accepted, and how `vm explain --reach` describes
// them. packets_test.cpp compares its verdicts with the kernel's.
#include "runtime/network/services/directory.hpp"
#include "tests/unit/combined/networks/typed_cluster.hpp"

namespace blixard::lan_tests {
namespace {

using ::testing::HasSubstr;
using ::testing::StartsWith;

class firewall : public ::testing::Test, protected typed_cluster {
 protected:
  void SetUp() override {
    ok(std::string{"network create lan "} + lan_flags);
    run_vm("web", 1, "--label role=web --ip 10.77.0.5 --publish 8080:80");
    run_vm("nas", 2, "--label role=nas --network lan --ip 10.99.0.7");
  }
  std::string warning_of(const std::string& flags) {
    return ok("rule create r" + std::to_string(++rules_) + " " + flags).rules().items(0).warning();
  }

 private:
  int rules_ = 0;
};

TEST_F(firewall, applies_on_a_lan_only_once_it_is_turned_on) {
  EXPECT_EQ(warning_of("--deny --to role=nas --from-address any --port 22"),
            "it has no effect on network 'lan', whose firewall is off");
  EXPECT_THAT(explain("nas --from-address 10.99.0.9 --reach :22"),
              StartsWith("yes | the firewall of network 'lan' is off"));
  EXPECT_THAT(refusal("rule create a --network lan"), HasSubstr("whose firewall is off"));
  EXPECT_THAT(refusal("rule create a --network bridge:br0"), HasSubstr("whose firewall is off"));
  EXPECT_THAT(refusal("network set lan --outbound deny"), HasSubstr("the policy has no effect"));
  ok("network set lan --firewall on");
  EXPECT_EQ(explain("nas --from-address 10.99.0.9 --reach :22"),
            "no | rule 'r1' denies traffic to nas (10.99.0.7), tcp port 22");
  EXPECT_EQ(
      explain("nas --from-address fd99::9 --reach :80"),
      "no | no rule allows traffic to nas (fd99::101), tcp port 80: the inbound policy of network "
      "'lan' is tenant; see `help rule create`");
  EXPECT_EQ(warning_of("--network lan --from-address fd99::/64"), "");
  ok("network set lan --firewall off");
  EXPECT_EQ(ok("rule list").rules().items(1).warning(), "the firewall of network 'lan' is off");
}

TEST_F(firewall, is_refused_where_a_node_could_not_enforce_it) {
  auto old_kernel = node(3);
  old_kernel.mutable_lans()->set_has_bridge_firewall(false);
  register_node(old_kernel);
  EXPECT_THAT(refusal("network set lan --firewall on"), HasSubstr("the kernel of node 3"));
  ok("network set default --outbound deny");
  auto user_mode = node(3);
  user_mode.set_network("nat");
  register_node(user_mode);
  for (const auto* line : {"network set default --inbound deny", "rule create a --outbound --deny",
                           "service create a --select a=b --publish 90:80"})
    EXPECT_THAT(refusal(line), HasSubstr("node 3 runs with --network nat"));
}

TEST_F(firewall, outbound_rules_apply_to_the_source) {
  EXPECT_THAT(explain("web --reach 192.0.2.1:25"), StartsWith("yes"));
  ok("rule create no-mail --outbound --deny --from role=web --port 25");
  EXPECT_EQ(explain("web --reach 192.0.2.1:25"),
            "no | outbound rule 'no-mail' denies traffic to 192.0.2.1, tcp port 25");
  EXPECT_THAT(explain("web --reach [2001:db8::1]:25"), StartsWith("no"));
  ok("network set default --outbound deny");
  EXPECT_THAT(explain("web --reach 192.0.2.1:443"),
              HasSubstr("outbound policy of network 'default' is deny"));
  ok("rule create updates --outbound --to-address 192.0.2.0/24 --port 443");
  EXPECT_THAT(explain("web --reach 192.0.2.1:443"),
              StartsWith("yes | outbound rule 'updates' allows"));
  EXPECT_EQ(warning_of("--outbound --from role=web --port 25"),
            "rule 'no-mail' denies all of this traffic");
  EXPECT_THAT(refusal("rule create a --to-address any"), HasSubstr("needs --outbound"));
  EXPECT_THAT(refusal("rule create a --outbound --from-tenant shop"),
              HasSubstr("cannot be combined"));
  EXPECT_THAT(refusal("rule create a --from-address fd00::5/64"),
              HasSubstr("does not start its range"));
  EXPECT_THAT(refusal("rule create a --from-address 'fd00::/64 accept'"),
              HasSubstr("not an address range"));
}

TEST_F(firewall, a_routed_vm_reaches_a_lan_with_the_address_of_its_host) {
  ok("network set lan --firewall on");
  EXPECT_THAT(warning_of("--from role=web --to role=nas"),
              HasSubstr("where it has a host's address"));
  EXPECT_THAT(
      explain("web --reach nas:445"),
      StartsWith("no | on the LAN, the traffic has the address of node 1, 10.99.0.1 | no rule"));
  EXPECT_EQ(warning_of("--from-address 10.99.0.1 --to role=nas"), "");
  EXPECT_THAT(explain("web --reach nas:445"), StartsWith("yes"));
  ok("rule create not-web --deny --from role=web --to role=nas");
  EXPECT_THAT(explain("web --reach nas:445"), StartsWith("no | rule 'not-web' denies"));
}

TEST_F(firewall, an_explanation_does_not_name_the_vms_and_rules_of_other_tenants) {
  ok("access grant alice viewer --tenant shop");
  run_vm("mine", 1, "--tenant shop");
  ok("rule create secret --deny --from-tenant shop");
  EXPECT_EQ(explain("mine --tenant shop --reach 10.77.0.5:80", "alice"),
            "no | a rule of another tenant denies traffic to 10.77.0.5, tcp port 80");
  EXPECT_EQ(explain("mine --tenant shop --reach 10.99.0.1:8080", "alice"),
            "no | a rule of another tenant denies traffic to a VM of another tenant");
  ok("network set default --outbound deny");
  EXPECT_THAT(explain("mine --tenant shop --from-address 10.77.0.5 --reach :80", "alice"),
              HasSubstr("the outbound policy of another tenant's network is deny"));
}

TEST_F(firewall, each_tenant_has_its_own_names_for_rules) {
  ok("access grant alice operator --tenant shop");
  ok("rule create db-in --tenant crm --port 1");
  EXPECT_EQ(refusal("rule delete db-in", "alice"), "there is no rule 'db-in'");
  EXPECT_EQ(refusal("rule delete crm/db-in", "alice"), "there is no rule 'db-in'");
  ok("rule create shop/db-in --port 2", "alice");
  EXPECT_EQ(refusal("rule create db-in --tenant shop", "alice"), "rule 'db-in' exists");
  ok("rule create db-in-2");
  const auto first = ok("rule list --limit 1").rules();
  EXPECT_EQ(first.items(0).to_tenant(), "crm");
  EXPECT_EQ(ok("rule list --after " + first.next()).rules().items(0).to_tenant(), "shop");
  EXPECT_EQ(ok("rule list --after db-in").rules().items(0).name(), "db-in-2");
  EXPECT_EQ(refusal("rule delete db-in"), "rule 'db-in' exists in several tenants");
  EXPECT_EQ(refusal("rule delete db-in --tenant default"), "there is no rule 'db-in'");
  ok("rule delete db-in", "alice");
  EXPECT_EQ(ok("rule list").rules().items(0).ports(0).first(), 1U);
  ok("rule delete db-in");
  EXPECT_EQ(ok("rule list").rules().items_size(), 1);
}

TEST_F(firewall, dns_has_only_the_names_of_other_tenants_that_their_rules_allow) {
  const auto client = run_vm("client", 1, "--tenant shop --label role=app --ip 10.77.0.9");
  const auto resolves_with = [&](const std::vector<std::string>& rules) {
    for (std::size_t i = 0; i < rules.size(); ++i)
      ok("rule create r" + std::to_string(i) + " " + rules[i]);
    network::desired_state all{node_id{1}};
    all.advance(f.sm.for_hosts(), [](auto, auto) {});
    for (std::size_t i = 0; i < rules.size(); ++i) ok("rule delete r" + std::to_string(i));
    const network::directory names{all, {.self = node_id{1}}};
    const auto found = names.look_up(names.slots().at("bxt0a4d0009"), "web.default.vm.internal");
    return !found->addresses.empty() || !found->addresses6.empty();
  };
  EXPECT_FALSE(resolves_with({}));
  EXPECT_TRUE(resolves_with({"--from-tenant shop --from role=app --to role=web --port 80"}));
  EXPECT_TRUE(resolves_with({"--from-address 10.77.0.8/30"}));
  EXPECT_TRUE(resolves_with({"--from-address " + client.nics(0).address6()}));
  EXPECT_TRUE(resolves_with({"--from-tenant shop", "--deny --from-tenant shop --port 22"}));
  EXPECT_FALSE(resolves_with({"--from-tenant shop --port 22", "--deny --from-address 10.77.0.9"}));
  for (const auto* rule :
       {"--from-tenant shop --from role=db", "--from-tenant shop --to role=nas",
        "--from-tenant crm", "--from-address 10.77.0.8", "--deny --from-tenant shop",
        "--outbound --to-tenant shop", "--tenant shop --outbound --to-tenant default",
        "--tenant shop --from-tenant default"})
    EXPECT_FALSE(resolves_with({rule})) << rule;
}

TEST_F(firewall, a_conflict_names_nothing_of_another_tenant) {
  ok("access grant alice operator --tenant shop");
  run_vm("secret", 1, "--ip 10.77.0.9 --mac 52:54:00:00:00:09 --publish 8081:80");
  run_vm("secret-too", 1, "--network lan --ip 10.99.0.105");
  ok("service create secret --select a=b --publish 8082:80");
  ok("service create secret-too --select a=b --publish 80:80 --network lan --ip 10.99.0.50");
  for (const std::string line :
       {"vm create a --ip 10.77.0.9", "vm create a --mac 52:54:00:00:00:09",
        "vm create a --network lan --ip 10.99.0.105", "vm create a --port 8081:80",
        "vm create a --port 8082:80",
        "service create a --select a=b --publish 80:80 --network lan --ip 10.99.0.50"})
    EXPECT_THAT(refusal(line + " --tenant shop", "alice"), HasSubstr("another")) << line;
}

TEST_F(firewall, an_explanation_knows_the_fixed_rules_and_stopped_vms) {
  EXPECT_EQ(explain("web --reach 10.99.0.2:7001"), "no | VMs cannot reach the nodes' ports");
  EXPECT_THAT(explain("web --reach 10.99.0.2:4789/udp"), StartsWith("no | VMs cannot send to"));
  ok("network set default --outbound deny");
  EXPECT_EQ(explain("web --reach 10.77.0.1:53/udp"), "yes | the node's DNS is always allowed");
  ok("vm create off --stopped --ip 10.77.0.50");
  EXPECT_THAT(explain("web --reach 10.77.0.50:80"), StartsWith("no | VM 'off' is "));
  EXPECT_THAT(refusal("network set default --firewall off"), HasSubstr("cannot be changed"));
}

}  // namespace
}  // namespace blixard::lan_tests
