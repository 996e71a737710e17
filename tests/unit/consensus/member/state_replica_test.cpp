// Tests which notifications a node's components receive when the replicated state changes.
#include "runtime/consensus/member/state_replica.hpp"

#include <gtest/gtest.h>

#include "messages/proto.hpp"
#include "runtime/state/rules/cluster/recovery.hpp"
#include "runtime/state/tables/host_view.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::consensus {
namespace {

using state::testing::fixture;

struct recording_listener final : state_replica::listener {
  int nodes = 0;
  std::vector<state::leaseholder> holders;

  void entry_applied(const entry&) override {}
  void answer(const origin&, const entry&, pb::Answer&) override {}
  void answer_puts(const origin&, slice) override {}
  void refuse(const origin&, const error&) override {}
  void new_state() override {}
  void on_inventory_changed() override {}
  void on_nodes_changed(std::vector<state::leaseholder>&& all, voter_set&&) override {
    ++nodes;
    holders = std::move(all);
  }
  void all_vms(vm_sync&&) override {}
  void vms_changed(vm_update&&) override {}
  void state_applied(log_index) override {}
  void load(const snapshot&) override {}
  void evaluate(const ready_reads&) override {}
  void forward_read(read_request&) override {}
};

struct node {
  recording_listener received;
  state_replica all{received, {}, std::make_shared<const pb::Node>(fixture::node_of(1)), {}};

  /// Applies `c` and returns whether the listener received a new list of all nodes (leases, voters
  /// and addresses).
  bool rebuilds_node_list(const pb::Command& c) {
    received.nodes = 0;
    committed batch;
    batch.entries.push_back(
        entry{term{1}, all.state().applied_index().next(), entry_kind::normal, to_slice(c)});
    all.apply(std::move(batch));
    return received.nodes != 0;
  }
};

TEST(state_replica, the_node_list_is_rebuilt_only_when_a_node_or_a_cluster_setting_changes) {
  node n;
  pb::Command c;
  *c.mutable_node_register()->mutable_node() = fixture::node_of(1);
  c.mutable_node_register()->mutable_node()->set_level(1);
  EXPECT_TRUE(n.rebuilds_node_list(c));
  c.mutable_cluster_level()->set_level(1);
  EXPECT_TRUE(n.rebuilds_node_list(c))
      << "members with a lower feature level must be rejected from here on";
  c.mutable_cluster_set()->set_voters(3);
  EXPECT_TRUE(n.rebuilds_node_list(c));
  EXPECT_FALSE(n.rebuilds_node_list(c)) << "the setting did not change";
  c.mutable_node_cordon()->set_node(1);
  c.mutable_node_cordon()->set_cordon(true);
  EXPECT_TRUE(n.rebuilds_node_list(c));

  c.mutable_rule_create()->set_name("open");
  EXPECT_FALSE(n.rebuilds_node_list(c));
  c.mutable_network_create()->set_name("lab");
  c.mutable_network_create()->set_subnet("10.88.0.0/24");
  EXPECT_FALSE(n.rebuilds_node_list(c));
  EXPECT_EQ(n.all.state().for_hosts().of<state::rule_table>().size(), 1U);
  EXPECT_EQ(n.all.state().for_hosts().of<state::network_table>().size(), 1U);
}

TEST(state_replica, after_a_recovery_former_nodes_are_assumed_to_hold_the_longest_possible_lease) {
  fixture f;
  f.register_node(1);
  f.register_node(2);
  f.sm.begin_cluster({.former = cluster_id{7}, .member = node_id{1}, .keeps_directory = true});
  const auto next = f.sm.applied_index().next();
  recording_listener received;
  state_replica all{
      received, std::move(f.sm), std::make_shared<const pb::Node>(fixture::node_of(1)), {}};
  committed batch;
  batch.entries.push_back(entry{term{1}, next, entry_kind::normal, {}});
  all.apply(std::move(batch));
  ASSERT_FALSE(received.holders.empty());
  EXPECT_FALSE(received.holders[0].id);
  EXPECT_EQ(received.holders[0].lease_ns, 450'000'000'000U);
}

}  // namespace
}  // namespace blixard::consensus
