// Tests that a plan which follows the state step by step equals one that is built from scratch.
#include <gmock/gmock.h>

#include <array>
#include <map>
#include <random>
#include <string>
#include <vector>

#include "messages/domain/labels.hpp"
#include "runtime/network/host/reconciler.hpp"
#include "tests/unit/combined/networks/typed_cluster.hpp"
#include "tests/unit/network/namespaces.hpp"
#include "tests/unit/network/plans.hpp"

namespace blixard::lan_tests {
namespace {

using network::state_change;

/// Follows the state as host_network does.
struct following_host {
  network::host here;
  network::desired_state seen{here.self};
  network::planner planner{};

  state_change follow(const state::host_view& view) {
    const auto change = seen.advance(
        view, [this](const auto* old, const auto* now) { planner.update_vm(old, now); });
    if (change == state_change::nearby) planner.replan(seen, here);
    return change;
  }
};

std::string whole_text_of(const network::plan& p) {
  auto out = tables_of(p) + ruleset_change({}, p.bridge_rules()) + p.routes.joined("\n");
  for (const auto& [key, peer] : p.tunnel_peers) out += "\n" + peer.at + peer.addresses.joined(",");
  for (const auto& [name, step] : p.steps) out += "\n" + step.make;
  for (const auto& [port, to] : p.published) out += "\n" + port + to;
  for (const auto& link : p.from_localhost) out += "\n" + link;
  return out;
}

class random_cluster : public typed_cluster {
 public:
  explicit random_cluster(unsigned seed) : random_(seed) {
    f.run(from_text<pb::Command>("cluster_level { level: 4 }"));
    ok(std::string{"network create lan --firewall on "} + lan_flags);
    ok("network create lab --subnet 10.88.0.0/24 --tenant '*'");
  }

  std::string any(std::initializer_list<const char*> all) {
    return all.begin()[random_() % all.size()];
  }

  /// Many of these commands are refused.
  void change_something() {
    const auto name = "vm" + std::to_string(random_() % 12);
    const std::string tenant = random_() % 4 == 0 ? "shop" : "default";
    const auto vm = f.sm.vm(tenant, name);
    const auto label = any({"app=web", "app=db", "tier=a"});
    const auto net = " --network " + any({"default", "default", "lab", "lan", "bridge:br0"});
    const auto which = name + " --tenant " + tenant;
    const auto id = 1 + random_() % 3;
    const auto number = std::to_string(random_() % 3);
    switch (random_() % 12) {
      case 0:
        return (void)type(any({"rule create r", "rule create r", "rule create --deny r"}) + number +
                          " --port 80 --to " + label + any({"", " --from app=db"}));
      case 1:
        return (void)type("service create s" + number + " --select " + label + " --publish 808" +
                          number + ":80" + any({"", " --network lan"}));
      case 2:
        return (void)type(any({"rule delete r", "service delete s"}) + number);
      case 3:
        return change_node_or_network(id);
      case 4:
      case 5:
      case 6:
        if (!vm)
          return (void)create_on(id, which + " --label " + label + net + any({"", net.c_str()}));
        if (vm->node() != 0)
          report(*vm, random_() % 4 == 0 ? pb::PHASE_STOPPED : pb::PHASE_RUNNING);
        return;
      case 7:
      case 8:
        return (void)type(
            "vm set " + which + " " +
            any({"--label app=web", "--label app=db", "--no-labels", "--publish 9000:80",
                 "--no-publish 9000", "--services off", "--services on", net.c_str()}));
      case 9:
        return (void)type("vm migrate " + which + " --to " + std::to_string(id));
      default:
        return (void)type(any({"vm stop ", "vm start ", "vm delete --now --yes "}) + which);
    }
  }

 private:
  void change_node_or_network(std::uint64_t id) {
    auto n = node(id, ++incarnation_);
    if (random_() % 2 == 0) n.set_tunnel_key(std::string(32, static_cast<char>('a' + id)));
    state::set_reach(n, {pb::Node::REACH_ALL, random_() % 4 != 0});
    if (random_() % 3 == 0)
      type("network set lan --firewall " + any({"on", "off"}));
    else if (random_() % 3 == 0)
      f.node_down(id);
    else
      f.register_node(n);
  }

  std::mt19937 random_;
  std::uint64_t incarnation_ = 1;
};

network::host planned_host(std::uint64_t id) {
  return {.self = node_id{id},
          .address = "10.99.0." + std::to_string(id),
          .has_tunnel = id == 2,
          .has_ipv6 = true,
          .bridges = {{"br0", 1500}}};
}

TEST(planner, follows_any_changes_to_the_plan_that_a_rebuild_gives) {
  std::map<state_change, int> seen;
  for (unsigned seed = 0; seed < 3; ++seed) {
    random_cluster cluster{seed};
    std::array hosts{following_host{planned_host(1)}, following_host{planned_host(2)}};
    for (int step = 0; step < 250; ++step) {
      for (int i = 0; i <= step % 3; ++i) cluster.change_something();
      const auto view = cluster.f.sm.for_hosts();
      for (auto& h : hosts) {
        ++seen[h.follow(view)];
        if (step % 100 == 99) {
          h.here.unavailable_networks = {cluster.any({"lab", "none"})};
          h.planner.replan(h.seen, h.here);
        }
        ASSERT_EQ(whole_text_of(h.planner.current()), whole_text_of(plan_for(view, h.here)))
            << "seed " << seed << ", step " << step;
      }
    }
  }
  for (const auto change : {state_change::none, state_change::distant, state_change::nearby})
    EXPECT_GT(seen[change], 50);
}

TEST(planner, the_index_of_labels_finds_the_vms_that_a_search_finds) {
  random_cluster cluster{7};
  std::size_t found = 0;
  for (int step = 0; step < 400; ++step) {
    cluster.change_something();
    const auto view = cluster.f.sm.for_hosts();
    google::protobuf::RepeatedPtrField<pb::LabelMatch> wanted;
    *wanted.Add() = from_text<pb::LabelMatch>("key: 'app' value: 'web'");
    std::vector<vm_id> expected;
    for (const auto& item : view.vms)
      if (item.vm->spec().tenant() == "default" && satisfies(item.vm->spec().labels(), wanted))
        expected.push_back(item.id);
    ASSERT_EQ(view.labels.candidates("default", wanted[0]), expected) << "step " << step;
    found += expected.size();
  }
  EXPECT_GT(found, 400U);
}

TEST(planner, a_distant_vm_changes_only_its_own_routes_and_elements) {
  typed_cluster cluster;
  cluster.run_vm("here", 1);
  for (int i = 0; i < 100; ++i) cluster.run_vm("vm" + std::to_string(i), 2);
  following_host h{planned_host(1)};
  h.follow(cluster.f.sm.for_hosts());
  const auto before = h.planner.current();
  const auto nic = cluster.run_vm("new", 3).nics(0);
  EXPECT_EQ(h.follow(cluster.f.sm.for_hosts()), state_change::distant);
  EXPECT_THAT(ruleset_change(before.routed_rules(), h.planner.current().routed_rules()),
              ::testing::MatchesRegex("add element ip blixard s[0-9a-f]+ . " + nic.address() +
                                      " .\nadd element ip6 blixard s[0-9a-f]+ . " + nic.address6() +
                                      " .\n"));
  EXPECT_THAT(route_in(h.planner.current(), nic.address()), ::testing::HasSubstr("10.77.255.3"));
}

/// Returns the routes, and the words of the tables in sorted order, because nft lists objects in
/// the order of their creation.
std::string kernel_contents() {
  return network::shell(
      "nft -s list ruleset | tr -s ' \\t,' '\\n' | sort; ip route show proto 77; ip -6 route show "
      "proto 77 | sort");
}

TEST(planner, the_kernel_ends_with_what_a_restart_of_the_node_would_install) {
  if (!network::may_create_namespaces()) GTEST_SKIP() << network::no_namespaces;
  network::net_namespace{}.in([] {
    network::shell("ip link add br0 type bridge; ip link set br0 up");
    random_cluster cluster{1};
    following_host h{planned_host(1)};
    h.here.has_bridge_firewall = false;
    auto ours = network::reconciler::acquire();
    if (!ours) GTEST_SKIP() << ours.error().message;
    for (int step = 1; step <= 90; ++step) {
      for (int i = 0; i < 3; ++i) cluster.change_something();
      if (h.follow(cluster.f.sm.for_hosts()) != state_change::none) {
        ASSERT_EQ(ours->apply(h.planner.current(), h.here), "") << "step " << step;
      }
      if (step % 30 != 0) continue;
      const auto followed = kernel_contents();
      EXPECT_THAT(followed, ::testing::HasSubstr("10.77.0."));
      ours = tl::unexpected(make_error(errc::unsupported, ""));
      ours = network::reconciler::acquire();
      network::shell("nft flush ruleset; ip route flush proto 77; ip -6 route flush proto 77");
      ASSERT_EQ(ours->apply(plan_for(cluster.f.sm.for_hosts(), h.here), h.here), "");
      ASSERT_EQ(followed, kernel_contents()) << "step " << step;
    }
  });
}

}  // namespace
}  // namespace blixard::lan_tests
