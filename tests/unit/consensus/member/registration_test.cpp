// Tests what a node reports about itself to the cluster. It reports each change once, repeats a
// report that was lost, and never reports anything that could fail its VMs over too early.
#include "runtime/consensus/member/registration.hpp"

#include <gtest/gtest.h>

#include "messages/domain/principal.hpp"
#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/machine.hpp"

namespace blixard::consensus {
namespace {

constexpr std::uint64_t second_ns = 1'000'000'000;

struct node_1 {
  state::machine machine;
  std::uint64_t index = 0;
  registration::moment at{
      .now_ns = 100 * second_ns, .boottime_ns = 100 * second_ns, .unix_ms = 5000};
  registration self{describe(), {.usual_lease_ns = 6 * second_ns}};

  explicit node_1(bool is_replaying = false) {
    if (!is_replaying) apply(self.level(machine, {}, at));
  }

  static std::shared_ptr<const pb::Node> describe() {
    auto n = std::make_shared<pb::Node>();
    n->set_id(1);
    n->set_name("n1");
    n->set_address("127.0.0.1:7001");
    n->mutable_capacity()->set_vcpus(4);
    n->mutable_capacity()->set_memory_bytes(1ULL << 30);
    n->add_backends(pb::BACKEND_PROCESS);
    n->set_disk(7);
    n->set_level(limits::level);
    return n;
  }
  static pb::Command command(const slice& bytes) {
    pb::Command c;
    EXPECT_TRUE(parse(c, bytes));
    return c;
  }
  void apply(const slice& bytes) {
    pb::Command c;
    EXPECT_TRUE(parse(c, bytes));
    const auto data = bytes.empty() ? bytes : to_slice(principal::of_node(node_id{99}).signs(c));
    machine.apply(entry{.term = term{1}, .index = log_index{++index}, .data = data});
  }
  void advance(std::uint64_t seconds) {
    at.now_ns += seconds * second_ns;
    at.boottime_ns += seconds * second_ns;
  }
  void join() {
    apply(self.register_node(machine, at));
    ASSERT_TRUE(self.on_state_changed(machine));
  }
};

TEST(registration, a_node_registers_once_and_retries_if_the_proposal_is_lost) {
  node_1 n;
  const auto first = n.self.register_node(n.machine, n.at);
  EXPECT_EQ(node_1::command(first).node_register().node().incarnation(), 5000u);
  EXPECT_TRUE(n.self.register_node(n.machine, n.at).empty());
  n.advance(2);
  const auto again = n.self.register_node(n.machine, n.at);
  ASSERT_FALSE(again.empty());
  n.apply(again);
  EXPECT_TRUE(n.self.on_state_changed(n.machine));
  EXPECT_FALSE(n.self.on_state_changed(n.machine)) << "the registration is signalled only once";
  n.advance(10);
  EXPECT_TRUE(n.self.register_node(n.machine, n.at).empty());
}

TEST(registration, an_old_level_is_raised_first_and_a_dead_member_holds_back_only_the_newest) {
  node_1 n{true};
  pb::Command c;
  auto& dead = *c.mutable_node_register()->mutable_node() = *node_1::describe();
  dead.set_id(2);
  dead.set_name("n2");
  dead.set_address("127.0.0.1:7002");
  dead.set_incarnation(1);
  dead.set_level(0);
  n.apply(to_slice(c));
  ASSERT_NE(n.machine.node(node_id{2}), nullptr);
  EXPECT_TRUE(n.self.register_node(n.machine, n.at).empty());
  n.apply(n.self.level(n.machine, {}, n.at));
  EXPECT_EQ(n.machine.inventory()->level, limits::level_min);
  n.join();
  n.advance(5);
  EXPECT_TRUE(n.self.level(n.machine, {}, n.at).empty());
}

TEST(registration, a_network_problem_is_reported_when_it_appears_and_when_it_clears) {
  node_1 n;
  n.join();
  for (const std::string reported : {"a VPN has its addresses", ""}) {
    n.advance(5);
    EXPECT_TRUE(n.self.register_node(n.machine, n.at).empty());
    n.at.network_reason = reported;
    n.apply(n.self.register_node(n.machine, n.at));
    EXPECT_EQ(n.machine.node(node_id{1})->network_reason(), reported);
    EXPECT_EQ(n.machine.node(node_id{1})->incarnation(), 5000u) << "a new one would end its tasks";
    EXPECT_FALSE(n.self.on_state_changed(n.machine));
    EXPECT_TRUE(n.self.registered());
  }
}

TEST(registration, a_new_certificate_is_reported) {
  node_1 n;
  n.at.certificate_ends = 1000;
  n.join();
  EXPECT_EQ(n.machine.node(node_id{1})->certificate_ends(), 1000);
  n.advance(5);
  EXPECT_TRUE(n.self.register_node(n.machine, n.at).empty());
  n.at.certificate_ends = 2000;
  n.apply(n.self.register_node(n.machine, n.at));
  EXPECT_EQ(n.machine.node(node_id{1})->certificate_ends(), 2000);
  EXPECT_EQ(n.machine.node(node_id{1})->incarnation(), 5000u);
}

TEST(registration, network_problems_are_reported_apart_from_the_reason) {
  node_1 n;
  n.join();
  n.at.network_reason = "by VXLAN";
  n.at.network_problems = {"a VPN has its addresses"};
  const auto report = [&] {
    n.advance(5);
    n.apply(n.self.register_node(n.machine, n.at));
    n.advance(5);
    EXPECT_TRUE(n.self.register_node(n.machine, n.at).empty());
    return *n.machine.node(node_id{1});
  };
  const auto now = report();
  EXPECT_EQ(now.network_reason(), "by VXLAN");
  ASSERT_EQ(now.troubles_size(), 1);
  EXPECT_EQ(now.troubles(0), "a VPN has its addresses");
}

TEST(registration, a_full_disk_is_reported_once_and_only_after_registration) {
  node_1 n;
  n.at.disk_full = true;
  EXPECT_TRUE(n.self.disk_report(n.machine, n.at).empty()) << "the node is not registered yet";
  n.at.disk_full = false;
  n.join();
  n.advance(5);
  EXPECT_TRUE(n.self.disk_report(n.machine, n.at).empty());
  n.at.disk_full = true;
  const auto report = n.self.disk_report(n.machine, n.at);
  EXPECT_TRUE(node_1::command(report).node_disk().full());
  n.apply(report);
  n.advance(5);
  EXPECT_TRUE(n.self.disk_report(n.machine, n.at).empty());
}

TEST(registration, a_read_only_disk_is_reported_as_such) {
  node_1 n;
  n.join();
  n.advance(5);
  n.at.disk_full = n.at.read_only = true;
  n.apply(n.self.disk_report(n.machine, n.at));
  EXPECT_TRUE(n.machine.node(node_id{1})->disk_full());
  EXPECT_TRUE(n.machine.node(node_id{1})->read_only());
  n.advance(5);
  EXPECT_TRUE(n.self.disk_report(n.machine, n.at).empty());
}

TEST(registration, a_node_that_requested_a_longer_lease_does_not_register_again) {
  node_1 n;
  EXPECT_TRUE(n.self.longer_lease(60, n.at).empty()) << "this incarnation is not registered yet";
  n.join();
  EXPECT_EQ(node_1::command(n.self.longer_lease(60, n.at)).node_lease().lease_seconds(), 60u);
  n.self.forget();
  n.advance(60);
  EXPECT_TRUE(n.self.register_node(n.machine, n.at).empty());
}

TEST(registration, the_next_incarnation_reports_the_remainder_of_the_previous_lease) {
  node_1 n;
  n.at.lease_ends_ns = n.at.boottime_ns + 30 * second_ns;
  const auto first = n.self.register_node(n.machine, n.at);
  EXPECT_EQ(node_1::command(first).node_register().node().lease_seconds(), 31u);
  n.apply(first);
  ASSERT_TRUE(n.self.on_state_changed(n.machine));
  n.advance(10);
  EXPECT_TRUE(n.self.register_node(n.machine, n.at).empty());
  n.advance(18);
  const auto over = n.self.register_node(n.machine, n.at);
  EXPECT_EQ(node_1::command(over).node_register().node().lease_seconds(), 0u);
}

TEST(registration, a_node_that_missed_a_lease_reduction_reports_its_longest_possible_lease) {
  node_1 n;
  n.join();
  pb::Command set;
  set.mutable_cluster_set()->set_failover_after_seconds(600);
  n.apply(to_slice(set));
  n.at.lease_ends_ns = n.at.boottime_ns + 400 * second_ns;
  registration next{node_1::describe(), {.usual_lease_ns = 6 * second_ns}};
  const auto reported = next.register_node(n.machine, n.at);
  set.mutable_cluster_set()->set_failover_after_seconds(8);
  n.apply(to_slice(set));
  n.apply(reported);
  ASSERT_TRUE(next.on_state_changed(n.machine));
  EXPECT_EQ(n.machine.node(node_id{1})->lease_seconds(), 450u);
  const auto incarnation = next.incarnation();
  n.advance(395);
  n.apply(next.register_node(n.machine, n.at));
  EXPECT_EQ(n.machine.node(node_id{1})->incarnation(), incarnation);
  EXPECT_EQ(n.machine.node(node_id{1})->lease_seconds(), 0u) << "the previous lease has expired";
}

TEST(registration, a_delayed_update_does_not_undo_a_planned_stop) {
  node_1 n;
  n.join();
  n.at.certificate_ends = 1000;
  n.advance(5);
  n.apply(n.self.register_node(n.machine, n.at));
  n.at.certificate_ends = 2000;
  n.advance(5);
  const auto delayed = n.self.register_node(n.machine, n.at);
  n.apply(n.self.longer_lease(60, n.at, true));
  n.apply(delayed);
  const auto node = n.machine.node(node_id{1});
  EXPECT_EQ(node->certificate_ends(), 2000);
  EXPECT_EQ(node->lease_seconds(), 60u);
  EXPECT_EQ(node->state(), pb::NODE_CORDONED);
  EXPECT_TRUE(node->evacuating());
}

}  // namespace
}  // namespace blixard::consensus
