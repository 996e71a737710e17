// Tests services in the replicated state: their VMs, their ports, and who holds their addresses.
#include <random>

#include "runtime/consensus/controllers/drain_controller.hpp"
#include "runtime/state/tables/host_view.hpp"
#include "tests/unit/combined/networks/typed_cluster.hpp"

namespace blixard::lan_tests {
namespace {

using ::testing::HasSubstr;

class services : public ::testing::Test, protected typed_cluster {
 protected:
  void SetUp() override { ok(std::string{"network create lan "} + lan_flags); }

  pb::Service show(const std::string& name) {
    return ok("service show " + name).services().items(0);
  }
  pb::Service floating(const std::string& name, const std::string& more = {}) {
    return ok("service create " + name + " --select app=web --publish 80:80 --network lan " + more)
        .services()
        .items(0);
  }
  std::string backends(const std::string& name) {
    std::string out;
    const auto service = show(name);
    for (const auto& b : service.backends()) out += b.vm() + ":" + b.why_not() + " ";
    return out;
  }
  void release(const pb::Service& service) {
    pb::Command c;
    c.mutable_address_release()->set_node(service.node());
    c.mutable_address_release()->set_address(service.address());
    c.mutable_address_release()->set_release_index(service.release_index());
    EXPECT_EQ(f.run(c).message(), "");
  }
};

TEST_F(services, use_the_running_and_healthy_vms_of_their_own_tenant) {
  run_vm("a", 1, "--label app=web");
  const auto b = run_vm("b", 2, "--label app=web --health tcp:80");
  run_vm("c", 2, "--label app=web --network bridge:br0");
  run_vm("db", 2, "--label app=db");
  run_vm("theirs", 3, "--label app=web --tenant shop");
  ok("service create web --select app=web --publish 8080:80");
  report(b, pb::PHASE_RUNNING, "health: HEALTH_UNWELL");
  EXPECT_EQ(backends("web"), "a: b:not healthy c:has no assigned IPv4 address ");
  report(b, pb::PHASE_RUNNING, "health: HEALTH_WELL");
  ok("vm set c --no-labels");
  EXPECT_EQ(show("web").serving(), 2);
  ok("vm migrate a --to 3");
  EXPECT_THAT(backends("web"), HasSubstr("b: "));
  EXPECT_EQ(show("web").serving(), 1);
  f.node_down(2);
  EXPECT_THAT(backends("web"), HasSubstr("b:pending"));
}

TEST_F(services, share_the_hosts_ports_with_no_one) {
  run_vm("a", 1, "--publish 8080:80 --port 8081:80");
  const auto with = [&](const std::string& port) {
    return refusal("service create x --select app=web --publish " + port + ":80");
  };
  EXPECT_EQ(with("8080"), "VM 'a' publishes port 8080");
  EXPECT_EQ(with("8081"), "VM 'a' forwards port 8081");
  EXPECT_EQ(with("7001"), "nodes listen on port 7001");
  ok("service create web --select app=web --publish 9090:80");
  EXPECT_EQ(with("9090"), "service 'web' publishes port 9090");
  EXPECT_EQ(refusal("vm create b --publish 9090:80"), "service 'web' publishes port 9090");
  EXPECT_EQ(refusal("vm set a --port 9090:80"), "service 'web' publishes port 9090");
  ok("service set web --publish 9090:81 --publish 9090:53/udp");
  floating("one", "--publish 8080:80");
  floating("two", "--publish 8080:80");
}

TEST_F(services, take_their_addresses_from_the_floating_ranges) {
  EXPECT_EQ(floating("a").address(), "10.99.0.50");
  const auto with = [&](const std::string& flags) {
    return refusal("service create x --select app=web --publish 80:80 " + flags);
  };
  EXPECT_EQ(with("--network lan --ip 10.99.0.50"), "another service has 10.99.0.50");
  EXPECT_EQ(with("--network lan --ip 10.99.0.254"),
            "'10.99.0.254' is not a floating address of network 'lan'");
  EXPECT_EQ(with("--network default"), "network 'default' has no floating addresses");
  EXPECT_EQ(with("--ip 10.99.0.51"), "a floating address needs its network");
  EXPECT_EQ(floating("b", "--ip FD99::50").address(), "fd99::50");
  EXPECT_EQ(floating("c").address(), "10.99.0.51");
  EXPECT_EQ(with("--network lan"), "network 'lan' has no free floating address");
  EXPECT_EQ((std::set{show("a").node(), show("b").node(), show("c").node()}).size(), 3);
  EXPECT_THAT(refusal("network set lan --floating 10.99.0.51"),
              HasSubstr("service 'a' has 10.99.0.50"));
  EXPECT_THAT(refusal("network delete lan"), HasSubstr("is in use by service"));
}

TEST_F(services, do_not_get_the_address_of_a_node_that_joined_later) {
  register_node(node(50));
  EXPECT_EQ(
      refusal("service create x --select a=b --publish 80:80 --network lan --ip 10.99.0.50/24"),
      "node 50 has 10.99.0.50");
  EXPECT_EQ(floating("a").address(), "10.99.0.51");
}

TEST_F(services, are_limited_in_number_and_size) {
  std::string ports;
  for (int i = 1; i <= 16; ++i) ports += " --publish " + std::to_string(i) + ":80";
  ok("service create s0 --select a=b" + ports);
  EXPECT_THAT(refusal("service set s0 --publish 17:80" + ports), HasSubstr("1 to 16 ports"));
  for (int i = 1; i < 1000; ++i)
    ok("service create s" + std::to_string(i) + " --select a=b --publish " +
       std::to_string(20000 + i) + ":80");
  EXPECT_THAT(refusal("service create more --select a=b --publish 99:80"), HasSubstr("its limit"));
}

TEST_F(services, belong_to_a_tenant) {
  ok("access grant alice operator --tenant shop");
  floating("web");
  const std::string create = "service create web --tenant shop --select app=web --publish 80:80";
  EXPECT_THAT(refusal(create, "alice"), HasSubstr("--publish on every host"));
  ok(create + " --network lan", "alice");
  ok("service set web --tenant shop --publish 443:443", "alice");
  EXPECT_EQ(ok("service list", "alice").services().items_size(), 1);
  EXPECT_EQ(refusal("service show web", "alice"), "there is no service 'web'");
  EXPECT_EQ(code_of(type("service delete web", "alice")), errc::permission_denied);
  EXPECT_EQ(code_of(type("network set lan --floating 10.99.0.40", "alice")),
            errc::permission_denied);
  ok("network set lan --tenant none");
  ok("service delete web --tenant shop", "alice");
  EXPECT_EQ(code_of(type(create + " --network lan", "alice")), errc::permission_denied);
}

TEST_F(services, an_address_leaves_a_node_that_is_down) {
  EXPECT_EQ(floating("web").node(), 1);
  f.node_down(1);
  EXPECT_EQ(show("web").node(), 2);
  register_node(node(1, 2));
  EXPECT_EQ(show("web").node(), 2) << "it does not move back";
  for (const std::uint64_t id : {2, 3}) f.node_down(id);
  f.node_down(1, 2);
  EXPECT_EQ(show("web").node(), 0);
  register_node(node(3, 2));
  EXPECT_EQ(show("web").node(), 3);
}

TEST_F(services, an_address_stays_while_its_node_restarts) {
  floating("web");
  auto restarted = node(1, 2);
  restarted.clear_lans();
  register_node(restarted);
  EXPECT_EQ(show("web").release_index(), 0);
  restarted.mutable_lans();  // it has no address on the LAN any more
  register_node(restarted);
  EXPECT_NE(show("web").release_index(), 0);
}

TEST_F(services, a_drain_moves_the_address_first_and_only_after_its_release) {
  run_vm("a", 1, "--label app=web");
  floating("web");
  ok("node drain 1");
  const auto recalled = show("web");
  EXPECT_EQ(recalled.node(), 1);
  consensus::drain_controller controller;
  EXPECT_EQ(controller.due(f.sm, 1, 1).size(), 0);
  auto stale = recalled;
  stale.set_release_index(recalled.release_index() - 1);
  release(stale);
  EXPECT_EQ(show("web").node(), 1);
  release(recalled);
  EXPECT_EQ(show("web").node(), 2);
  EXPECT_EQ(controller.due(f.sm, 2, 2).size(), 1);
  release(recalled);  // a repeated report
  EXPECT_EQ(show("web").node(), 2);
}

TEST_F(services, a_drain_ends_when_the_address_has_left_or_cannot_leave) {
  floating("web");
  ok("node drain 1");
  EXPECT_TRUE(f.node(1).has_drain());
  EXPECT_EQ(ok("task list").tasks().items(0).waits(0).code(), pb::Why::RELEASES_ADDRESS);
  release(show("web"));
  EXPECT_FALSE(f.node(1).has_drain());
  ok("node drain 3");
  ok("node drain 2");
  EXPECT_EQ(show("web").node(), 2);
  EXPECT_EQ(show("web").release_index(), 0);
  EXPECT_FALSE(f.node(2).has_drain());
}

// A node may hold an address from when the state gives it one until it has released it or is down.
TEST_F(services, no_two_nodes_may_ever_hold_one_address) {
  std::mt19937 random{52};
  std::map<std::string, std::uint64_t> may_hold;
  std::array<std::uint64_t, 4> incarnation{0, 1, 1, 1};
  std::vector<pb::Service> released;
  int moves = 0;
  for (int step = 0; step < 5000; ++step) {
    const std::uint64_t id = 1 + random() % 3;
    const auto name = "s" + std::to_string(random() % 4);
    const auto forget = [&](auto is_gone) { std::erase_if(may_hold, is_gone); };
    switch (random() % 8) {
      case 0:
        type("service create " + name + " --select app=web --publish 80:80 --network lan");
        break;
      case 1:
        type("service delete " + name);
        break;
      case 2:
        type((random() % 2 == 0 ? "node drain " : "node undrain ") + std::to_string(id));
        break;
      case 3:
        f.node_down(id, incarnation.at(id));
        forget([&](const auto& one) { return one.second == id; });
        break;
      case 4:
      case 5:
        register_node(node(id, ++incarnation.at(id)));
        break;
      case 6:  // a node releases its addresses; the reports arrive later, and more than once
        f.sm.for_hosts().of<state::service_table>().for_each([&](const auto& i) {
          if (i.message->node() != id || i.message->release_index() == 0) return;
          released.push_back(*i.message);
          may_hold.erase(i.message->address());
        });
        break;
      default:
        if (!released.empty())
          release(
              released[released.size() - 1 - random() % std::min<std::size_t>(released.size(), 4)]);
    }
    f.sm.for_hosts().of<state::service_table>().for_each([&](const auto& i) {
      const pb::Service& s = *i.message;
      if (s.node() == 0 || s.release_index() != 0) return;
      const auto [held, is_new] = may_hold.emplace(s.address(), s.node());
      moves += is_new ? 1 : 0;
      EXPECT_EQ(held->second, s.node()) << s.address() << " in step " << step;
    });
    ASSERT_FALSE(HasFailure());
  }
  EXPECT_GT(moves, 500);
}

}  // namespace
}  // namespace blixard::lan_tests
