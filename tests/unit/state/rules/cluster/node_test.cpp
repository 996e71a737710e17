// Tests node commands, Raft configuration entries, invalid log entries, the cluster status and
// digest, and extended leases.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using ::testing::ElementsAre;
using testing::fixture;
using testing::GiB;
using ::testing::HasSubstr;
using testing::MiB;

std::string joining(std::uint64_t id, std::string address, std::uint64_t disk = 0,
                    std::string name = {}) {
  pb::NodeAddress who;
  who.set_name(std::move(name));
  who.set_node(id);
  who.set_disk(disk);
  who.set_address(std::move(address));
  pb::ConfChange change;
  change.add_changes()->set_node(id);
  change.set_context(who.SerializeAsString());
  return change.SerializeAsString();
}

std::string removing(std::uint64_t id) {
  pb::ConfChange change;
  auto& one = *change.add_changes();
  one.set_op(pb::CONF_REMOVE);
  one.set_node(id);
  return change.SerializeAsString();
}

TEST(node, registers_as_ready_with_its_capacity) {
  fixture f;
  const auto a = f.register_node(1);
  ASSERT_EQ(code_of(a), errc::ok);
  ASSERT_EQ(a.nodes().nodes_size(), 1);
  EXPECT_EQ(a.nodes().nodes(0).state(), pb::NODE_READY);
  const auto n = f.node(1);
  EXPECT_EQ(n.name(), "node-1");
  EXPECT_EQ(n.capacity().memory_bytes(), 8 * GiB);
  EXPECT_EQ(n.allocated().memory_bytes(), 0);
}

TEST(node, a_registration_cannot_set_allocation_or_state) {
  fixture f;
  auto n = fixture::node_of(1);
  n.mutable_allocated()->set_vcpus(7);
  n.set_state(pb::NODE_DOWN);
  n.set_cordoned(true);
  f.register_node(n);
  EXPECT_EQ(f.node(1).allocated().vcpus(), 0);
  EXPECT_EQ(f.node(1).state(), pb::NODE_READY);
}

TEST(node, a_lower_incarnation_is_refused_an_equal_or_higher_one_replaces) {
  fixture f;
  auto n = fixture::node_of(1);
  n.set_incarnation(5);
  f.register_node(n);
  n.set_incarnation(4);
  EXPECT_EQ(code_of(f.register_node(n)), errc::conflict);
  n.set_incarnation(5);
  n.set_version("0.2");
  EXPECT_EQ(code_of(f.register_node(n)), errc::ok);
  n.set_incarnation(6);
  EXPECT_EQ(code_of(f.register_node(n)), errc::ok);
  EXPECT_EQ(f.node(1).version(), "0.2");
  EXPECT_EQ(f.node(1).incarnation(), 6);
}

TEST(node, invalid_registrations_are_refused) {
  fixture f;
  auto n = fixture::node_of(0);
  EXPECT_EQ(code_of(f.register_node(n)), errc::invalid_argument);
  n = fixture::node_of(1);
  n.mutable_capacity()->set_memory_bytes(UINT64_MAX);
  EXPECT_EQ(code_of(f.register_node(n)), errc::invalid_argument);
  n = fixture::node_of(1);
  n.set_address(std::string(2000, 'a'));
  EXPECT_EQ(code_of(f.register_node(n)), errc::too_large);
  EXPECT_EQ(f.sm.size().nodes, 0);
}

TEST(node, registering_again_keeps_vms_and_their_allocation) {
  fixture f;
  f.register_node(1);
  f.create("web", 1);
  auto n = fixture::node_of(1, 16);
  n.set_incarnation(2);
  f.register_node(n);
  EXPECT_EQ(f.node(1).allocated().vcpus(), 1);
  EXPECT_EQ(f.node(1).capacity().vcpus(), 16);
  EXPECT_EQ(f.vm("web").node(), 1);
}

TEST(node, node_down_applies_only_to_the_incarnation_whose_lease_expired) {
  fixture f;
  auto n = fixture::node_of(1);
  n.set_incarnation(2);
  f.register_node(n);
  f.create("web", 1);
  EXPECT_EQ(code_of(*f.node_down(1, 1).answer), errc::conflict);
  EXPECT_EQ(code_of(*f.node_down(1, 3).answer), errc::conflict);
  EXPECT_EQ(f.vm("web").node(), 1);
  EXPECT_EQ(code_of(*f.node_down(1, 2).answer), errc::ok);
  EXPECT_EQ(f.node(1).state(), pb::NODE_DOWN);
  EXPECT_EQ(code_of(*f.node_down(9, 1).answer), errc::not_found);
}

TEST(node, a_node_marked_down_can_return_only_as_a_new_incarnation) {
  fixture f;
  auto n = fixture::node_of(1);
  n.set_incarnation(2);
  f.register_node(n);
  f.create("web", 1);
  f.node_down(1, 2);
  EXPECT_EQ(code_of(f.register_node(n)), errc::conflict)
      << "the node has not seen that it is down, and would start VMs based on its stale state";
  EXPECT_EQ(f.node(1).state(), pb::NODE_DOWN);
  n.set_incarnation(3);
  EXPECT_EQ(code_of(f.register_node(n)), errc::ok);
  EXPECT_EQ(f.node(1).state(), pb::NODE_READY);
}

TEST(node, node_down_unassigns_vms_according_to_their_desired_state) {
  fixture f;
  f.register_node(1);
  for (const char* name : {"run", "halt", "gone", "nap"}) {
    f.create(name, 1);
    f.observe(name, pb::PHASE_RUNNING);
  }
  f.act("halt", pb::VM_STOP);
  f.act("gone", pb::VM_DELETE);
  f.act("nap", pb::VM_PAUSE);
  f.node_down(1);

  EXPECT_EQ(f.vm("run").phase(), pb::PHASE_PENDING);
  EXPECT_EQ(f.vm("run").node(), 0);
  EXPECT_EQ(f.vm("run").generation(), 2);
  EXPECT_THAT(f.vm("run").reason(), HasSubstr("node 1 is down"));
  EXPECT_EQ(f.vm("halt").phase(), pb::PHASE_STOPPED);
  EXPECT_EQ(f.vm("halt").node(), 0);
  EXPECT_EQ(f.sm.vm("default", "gone"), nullptr)
      << "deletion does not wait for a node that is down";
  EXPECT_EQ(f.vm("nap").phase(), pb::PHASE_PENDING);
  EXPECT_EQ(f.vm("nap").desired(), pb::DESIRED_PAUSED);
  EXPECT_EQ(f.node(1).allocated().vcpus(), 0);
  std::vector<std::string> waiting;
  for (const auto& vm : f.sm.pending_vms(nullptr, 10)) waiting.push_back(vm->spec().name());
  EXPECT_THAT(waiting, ElementsAre("run", "nap"));
  EXPECT_EQ(f.sm.pending_vms(nullptr, 1).size(), 1);
  const pb::Vm first = f.vm("run");
  ASSERT_EQ(f.sm.pending_vms(&first, 10).size(), 1) << "the planner can continue after a given VM";
  EXPECT_EQ(f.sm.pending_vms(&first, 10).front()->spec().name(), "nap");
}

TEST(node, a_report_from_before_the_node_went_down_is_stale) {
  fixture f;
  f.register_node(1);
  f.create("web", 1);
  const auto report = f.vm_report_for("web", pb::PHASE_RUNNING);
  f.node_down(1);
  EXPECT_EQ(f.report(1, report).lines().lines_size(), 1);
  EXPECT_EQ(f.vm("web").phase(), pb::PHASE_PENDING);
}

TEST(node, comes_back_from_down_by_registering) {
  fixture f;
  f.register_node(1);
  f.node_down(1);
  EXPECT_EQ(code_of(*f.node_down(1).answer), errc::ok) << "marking a node down twice is harmless";
  f.register_node(1, 2);
  EXPECT_EQ(f.node(1).state(), pb::NODE_READY);
}

TEST(node, a_new_data_directory_can_register_only_after_the_old_incarnation_is_down) {
  fixture f;
  auto n = fixture::node_of(1);
  n.set_disk(7);
  f.register_node(n);
  f.create("web", 1);
  n.set_incarnation(2);
  EXPECT_EQ(code_of(f.register_node(n)), errc::ok)
      << "with the same data directory the node finds its running VMs";
  n.set_incarnation(3);
  n.set_disk(8);
  const auto refused = f.register_node(n);
  EXPECT_EQ(code_of(refused), errc::conflict);
  EXPECT_THAT(refused.message(), HasSubstr("another data directory"));
  EXPECT_EQ(f.node(1).incarnation(), 2);
  f.node_down(1, 2);
  EXPECT_EQ(f.vm("web").node(), 0);
  EXPECT_EQ(code_of(f.register_node(n)), errc::ok);
  EXPECT_EQ(f.node(1).disk(), 8);
}

TEST(node, a_removed_node_rejoining_with_a_new_data_directory_waits_for_its_lease_to_expire) {
  fixture f;
  auto n = fixture::node_of(1);
  n.set_disk(7);
  f.register_node(n);
  f.create("web", 1);
  f.apply_bytes(removing(1), entry_kind::conf);
  f.apply_bytes(joining(1, "127.0.0.1:7001"), entry_kind::conf);
  n.set_incarnation(2);
  n.set_disk(8);
  EXPECT_EQ(code_of(f.register_node(n)), errc::conflict);
  f.node_down(1, 1);
  EXPECT_EQ(f.node(1).state(), pb::NODE_DOWN) << "the node is a member again, so it has not left";
  EXPECT_EQ(code_of(f.register_node(n)), errc::ok);
}

TEST(node, a_node_that_registered_without_a_data_directory_id_can_add_one) {
  fixture f;
  auto n = fixture::node_of(1);
  f.register_node(n);
  n.set_incarnation(2);
  n.set_disk(7);
  EXPECT_EQ(code_of(f.register_node(n)), errc::ok);
}

TEST(node, cordon_keeps_vms_and_survives_going_down) {
  fixture f;
  f.register_node(1);
  f.create("web", 1);
  EXPECT_EQ(f.cordon(1).nodes().nodes(0).state(), pb::NODE_CORDONED);
  EXPECT_EQ(f.vm("web").node(), 1);
  EXPECT_EQ(code_of(f.create("db")), errc::unplaceable);
  f.node_down(1);
  f.register_node(1, 2);
  EXPECT_EQ(f.node(1).state(), pb::NODE_CORDONED);
  f.cordon(1, false);
  EXPECT_EQ(f.node(1).state(), pb::NODE_READY);
  EXPECT_EQ(code_of(f.create("db")), errc::ok);
  EXPECT_EQ(code_of(f.cordon(9)), errc::not_found);
}

TEST(node, with_a_full_disk_keeps_its_vms_and_gets_no_new_ones_until_there_is_space) {
  fixture f;
  f.register_node(1);
  f.create("web", 1);
  EXPECT_EQ(f.disk_full(1).nodes().nodes(0).state(), pb::NODE_DISK_FULL);
  EXPECT_EQ(f.vm("web").node(), 1);
  EXPECT_EQ(f.sm.inventory()->sums.nodes_healthy, 1);
  const auto refused = f.create("db", 1);
  EXPECT_EQ(code_of(refused), errc::unplaceable);
  EXPECT_EQ(refused.decision().rejected(0).reasons(0), "has a full disk");
  f.cordon(1);
  EXPECT_EQ(f.node(1).state(), pb::NODE_DISK_FULL);
  EXPECT_EQ(f.disk_full(1, false).nodes().nodes(0).state(), pb::NODE_CORDONED);
  f.cordon(1, false);
  EXPECT_EQ(code_of(f.create("db")), errc::ok);
}

TEST(node, a_disk_full_report_is_accepted_only_from_the_current_incarnation) {
  fixture f;
  EXPECT_EQ(code_of(f.disk_full(1)), errc::not_found);
  f.register_node(1, 2);
  EXPECT_EQ(code_of(f.disk_full(1, true, 1)), errc::conflict);
  EXPECT_EQ(f.node(1).state(), pb::NODE_READY);
  f.disk_full(1, true, 2);
  f.node_down(1, 2);
  EXPECT_EQ(code_of(f.disk_full(1, false, 2)), errc::conflict);
  EXPECT_EQ(f.node(1).state(), pb::NODE_DOWN);
  f.register_node(1, 3);
  EXPECT_EQ(f.node(1).state(), pb::NODE_READY) << "a new incarnation reports its disk state again";
}

TEST(node, a_redundant_uncordon_does_not_change_the_inventory) {
  fixture f;
  f.register_node(1);
  const auto before = f.sm.inventory();
  f.cordon(1, false);
  EXPECT_EQ(f.sm.inventory(), before);
}

TEST(node, a_node_that_left_loses_its_vms_and_cannot_register_until_it_rejoins) {
  fixture f;
  f.register_node(1);
  f.register_node(2);
  f.create("web", 1);
  f.apply_bytes(removing(1), entry_kind::conf);
  EXPECT_EQ(code_of(*f.node_down(1).answer), errc::ok);
  EXPECT_EQ(f.node(1).state(), pb::NODE_LEFT);
  EXPECT_EQ(f.vm("web").phase(), pb::PHASE_PENDING);
  EXPECT_EQ(code_of(f.register_node(1)), errc::invalid_state);
  EXPECT_EQ(code_of(f.cordon(1)), errc::not_found);
  EXPECT_EQ(code_of(*f.node_down(1).answer), errc::invalid_state);
  f.apply_bytes(joining(1, "127.0.0.1:7001"), entry_kind::conf);
  EXPECT_EQ(f.node(1).state(), pb::NODE_JOINING);
  EXPECT_EQ(code_of(f.register_node(1)), errc::ok);
}

// ---------------------------------------------------------------- configuration entries

TEST(conf_entry, records_a_joining_node_and_its_address) {
  fixture f;
  const auto r = f.apply_bytes(joining(3, "10.0.0.3:7001"), entry_kind::conf);
  EXPECT_EQ(code_of(*r.answer), errc::ok);
  EXPECT_THAT(r.changed.nodes, ElementsAre(node_id{3}));
  EXPECT_EQ(f.node(3).state(), pb::NODE_JOINING);
  EXPECT_EQ(f.node(3).address(), "10.0.0.3:7001");
  EXPECT_EQ(code_of(f.create("web")), errc::unplaceable);
}

TEST(conf_entry, updates_the_address_of_a_known_node_and_nothing_else) {
  fixture f;
  f.register_node(3);
  f.apply_bytes(joining(3, "10.0.0.9:1"), entry_kind::conf);
  EXPECT_EQ(f.node(3).address(), "10.0.0.9:1");
  EXPECT_EQ(f.node(3).state(), pb::NODE_READY);
  EXPECT_EQ(f.node(3).capacity().vcpus(), 8);
}

TEST(conf_entry, a_removed_node_without_a_lease_leaves_immediately) {
  fixture f;
  for (const std::uint64_t id : {1, 2, 3}) f.register_node(id);
  f.create("web", 1);
  f.node_down(1);
  f.apply_bytes(joining(4, "10.0.0.4:7001"), entry_kind::conf);
  f.apply_bytes(removing(1), entry_kind::conf);
  EXPECT_EQ(f.node(1).state(), pb::NODE_LEFT) << "the node is down, so it runs no VMs";
  f.apply_bytes(removing(4), entry_kind::conf);
  EXPECT_EQ(f.node(4).state(), pb::NODE_LEFT) << "the node never ran a VM";
  EXPECT_EQ(f.sm.inventory()->sums.nodes, 2U);
  f.apply_bytes(removing(9), entry_kind::conf);
}

TEST(conf_entry, a_removed_live_node_leaves_when_its_lease_expires) {
  fixture f;
  for (const std::uint64_t id : {1, 2}) f.register_node(id);
  f.create("web", 1);
  f.apply_bytes(removing(1), entry_kind::conf);
  EXPECT_EQ(f.node(1).state(), pb::NODE_DRAINING);
  for (const bool cordon : {true, false}) {
    f.cordon(1, cordon);
    EXPECT_EQ(f.node(1).state(), pb::NODE_DRAINING);
  }
  EXPECT_EQ(f.vm("web").node(), 1) << "the VM may run on node 1 until the lease expires";
  EXPECT_EQ(f.create("db").vm().node(), 2) << "node 1 gets no new VMs";
  EXPECT_EQ(f.sm.inventory()->sums.nodes, 1U) << "node 1 does not count as a member";
  EXPECT_EQ(f.sm.inventory()->sums.nodes_healthy, 1U);
  EXPECT_EQ(f.sm.inventory()->sums.nodes_leaving, 1U);
  EXPECT_EQ(f.sm.inventory()->sums.capacity.vcpus, f.node(2).capacity().vcpus());
  f.node_down(1);
  EXPECT_EQ(f.sm.inventory()->sums.nodes_leaving, 0U);
  EXPECT_EQ(f.node(1).state(), pb::NODE_LEFT);
  EXPECT_EQ(f.vm("web").node(), 0);
  EXPECT_THAT(f.vm("web").reason(), HasSubstr("node 1 was removed"));
}

TEST(conf_entry, adding_a_removed_node_again_makes_it_an_ordinary_member) {
  fixture f;
  f.register_node(1);
  f.apply_bytes(removing(1), entry_kind::conf);
  auto again = fixture::node_of(1);
  again.set_incarnation(2);
  f.register_node(again);
  EXPECT_TRUE(f.node(1).removed()) << "restarting the node does not undo its removal";
  EXPECT_EQ(f.node(1).state(), pb::NODE_DRAINING);
  f.apply_bytes(joining(1, f.node(1).address()), entry_kind::conf);
  EXPECT_FALSE(f.node(1).removed());
  EXPECT_EQ(f.node(1).state(), pb::NODE_READY);
  f.node_down(1, 2);
  EXPECT_EQ(f.node(1).state(), pb::NODE_DOWN);
}

TEST(conf_entry, records_the_former_data_directories_of_a_witness) {
  fixture f;
  const auto former = [&] {
    const auto n = f.node(3);
    return std::vector<std::uint64_t>(n.former_disks().begin(), n.former_disks().end());
  };
  f.apply_bytes(joining(3, "10.0.0.3:1", 31), entry_kind::conf);
  EXPECT_EQ(f.node(3).disk(), 31);
  EXPECT_THAT(former(), ElementsAre());
  f.apply_bytes(joining(3, "10.0.0.3:1", 31), entry_kind::conf);
  EXPECT_THAT(former(), ElementsAre()) << "the same entry again";
  f.apply_bytes(joining(3, "10.0.0.3:1", 32), entry_kind::conf);
  EXPECT_EQ(f.node(3).disk(), 32) << "at the same address";
  EXPECT_THAT(former(), ElementsAre(31));
  f.apply_bytes(joining(3, "10.0.0.3:2"), entry_kind::conf);
  EXPECT_EQ(f.node(3).disk(), 32) << "a new address does not change the data directory";
  f.apply_bytes(removing(3), entry_kind::conf);
  f.apply_bytes(joining(3, "10.0.0.3:3", 33), entry_kind::conf);
  EXPECT_THAT(former(), ElementsAre(31, 32)) << "the list survives the removal of the node";
  f.apply_bytes(joining(3, "10.0.0.3:3", 31), entry_kind::conf);
  EXPECT_THAT(former(), ElementsAre(32, 33)) << "the current data directory is not in the list";
  for (std::uint64_t disk = 100; disk < 150; ++disk)
    f.apply_bytes(joining(3, "10.0.0.3:3", disk), entry_kind::conf);
  EXPECT_EQ(former().size(), limits::former_disks_max);
  EXPECT_EQ(former().back(), 148);
}

/// Registers node 1 and raises the cluster to feature level `level`.
void start_at_level(fixture& f, std::uint32_t level) {
  auto n = fixture::node_of(1);
  n.set_level(level);
  f.register_node(n);
  pb::Command c;
  c.mutable_cluster_level()->set_level(level);
  ASSERT_EQ(code_of(f.run(c)), errc::ok);
}

TEST(conf_entry, stores_the_name_of_a_witness_from_level_2) {
  for (const std::uint32_t level : {1, 2}) {
    fixture f;
    start_at_level(f, level);
    const auto name_after = [&](std::uint64_t disk, std::string name) {
      f.apply_bytes(joining(3, "10.0.0.3:1", disk, std::move(name)), entry_kind::conf);
      return f.node(3).name();
    };
    EXPECT_EQ(name_after(31, "gamma"), level == 2 ? "gamma" : "");
    EXPECT_EQ(name_after(0, "delta"), level == 2 ? "delta" : "");
    EXPECT_EQ(name_after(0, ""), level == 2 ? "delta" : "")
        << "an empty name, as `cluster join` sends it, changes nothing";
    EXPECT_EQ(name_after(0, std::string(2000, 'x')), level == 2 ? "delta" : "");
  }
}

TEST(conf_entry, a_witness_is_not_suggested_for_placement_from_level_2) {
  for (const std::uint32_t level : {1, 2}) {
    fixture f;
    start_at_level(f, level);
    f.apply_bytes(joining(3, "10.0.0.3:1", 31), entry_kind::conf);
    f.node_down(1);
    const auto decision = f.create("web").decision();
    ASSERT_EQ(decision.rejected_size(), 2);
    EXPECT_THAT(decision.rejected(1).reasons(),
                ElementsAre(level == 2 ? "is a witness: it runs no VMs"
                                       : "is joining and has not registered yet"));
    if (level == 2) {
      EXPECT_EQ(decision.fix(), "bring node 1 back");
    }
  }
}

TEST(conf_entry, without_context_or_with_garbage_only_advances_the_index) {
  fixture f;
  f.apply_bytes("", entry_kind::conf);
  f.apply_bytes("\xff\xff\xff", entry_kind::conf);
  pb::ConfChange change;
  change.set_context("\xff\xff");
  f.apply_bytes(change.SerializeAsString(), entry_kind::conf);
  EXPECT_EQ(f.sm.applied_index(), log_index{3});
  EXPECT_EQ(f.sm.size().nodes, 0);
}

// ---------------------------------------------------------------- empty and invalid entries

TEST(entry, an_empty_entry_advances_index_and_term) {
  fixture f;
  const auto r = f.sm.apply(entry{term{7}, log_index{1}, entry_kind::normal, {}});
  EXPECT_EQ(code_of(*r.answer), errc::ok);
  EXPECT_EQ(f.sm.applied_index(), log_index{1});
  EXPECT_EQ(f.sm.applied_term(), term{7});
}

TEST(entry, garbage_and_unknown_commands_give_the_same_result_on_every_node) {
  pb::Command unknown;
  unknown.set_client("c");
  unknown.set_seq(1);
  const std::string rows[] = {"\xff\xff\xff\xff", "\x08", std::string(1000, '\0'),
                              unknown.SerializeAsString(), std::string{"\xa2\x06\x00", 3}};
  fixture a;
  fixture b;
  for (const auto& bytes : rows) {
    const auto ra = a.apply_bytes(bytes);
    const auto rb = b.apply_bytes(bytes);
    EXPECT_EQ(code_of(*ra.answer), errc::internal);
    EXPECT_EQ(ra.answer->SerializeAsString(), rb.answer->SerializeAsString());
  }
  EXPECT_EQ(a.sm.digest(), b.sm.digest());
  EXPECT_EQ(a.sm.digest(), a.sm.digest_from_scratch());
}

TEST(entry, an_out_of_order_entry_is_a_programming_error) {
  fixture f;
  EXPECT_DEATH(f.sm.apply(entry{term{1}, log_index{2}, entry_kind::normal, {}}), "2 vs 1");
}

// ---------------------------------------------------------------- status, digest

TEST(status, fills_in_members_and_totals) {
  fixture f;
  f.register_node(1);
  f.register_node(2);
  f.register_node(3);
  f.create("web", 1);
  f.observe("web", pb::PHASE_RUNNING);
  f.node_down(2);
  f.apply_bytes(removing(3), entry_kind::conf);
  f.node_down(3);
  pb::Query q;
  q.mutable_cluster_status();
  const auto a = f.ask(q);
  const auto& s = a.status();
  EXPECT_EQ(s.applied_index(), a.index());
  ASSERT_EQ(s.members_size(), 2);
  EXPECT_EQ(s.members(0).id(), 1);
  EXPECT_EQ(s.members(0).address(), "127.0.0.1:7001");
  EXPECT_EQ(s.members(0).state(), "ready");
  EXPECT_EQ(s.members(0).version(), "0.1");
  EXPECT_EQ(s.members(1).state(), "down");
  EXPECT_EQ(s.summary().nodes_total(), 2);
  EXPECT_EQ(s.summary().nodes_healthy(), 1);
  EXPECT_EQ(s.summary().total().vcpus(), 8) << "only healthy nodes count";
  EXPECT_EQ(s.summary().used().memory_bytes(), 256 * MiB);
  EXPECT_EQ(s.summary().vms_by_phase(pb::PHASE_RUNNING), 1);
}

TEST(digest, is_available_only_for_the_applied_index) {
  fixture f;
  f.put("k", "v");
  pb::Query q;
  q.mutable_digest();
  const auto now = f.ask(q);
  EXPECT_EQ(now.digest().index(), 1);
  EXPECT_EQ(now.digest().digest(), to_hex(f.sm.digest()));
  EXPECT_EQ(now.digest().digest().size(), 32);
  q.mutable_digest()->set_index(1);
  EXPECT_EQ(code_of(f.ask(q)), errc::ok);
  q.mutable_digest()->set_index(2);
  EXPECT_EQ(code_of(f.ask(q)), errc::unavailable);
}

TEST(digest, differs_if_one_byte_differs_or_values_are_swapped) {
  fixture a;
  fixture b;
  a.put("k", "v");
  b.put("k", "w");
  EXPECT_NE(a.sm.digest(), b.sm.digest());
  // Swapping two values gives a different state, which an order-independent digest must detect.
  fixture c;
  fixture d;
  c.put("x", "1");
  c.put("y", "2");
  d.put("y", "1");
  d.put("x", "2");
  EXPECT_NE(c.sm.digest(), d.sm.digest());
}

TEST(query, queries_for_data_outside_the_state_are_unsupported) {
  fixture f;
  pb::Query q;
  EXPECT_EQ(code_of(f.ask(q)), errc::unsupported);
  q.mutable_cache_stats();
  EXPECT_EQ(code_of(f.ask(q)), errc::unsupported);
  q.mutable_vm_logs();
  EXPECT_EQ(code_of(f.ask(q)), errc::unsupported);
  q.mutable_node_show()->set_id(5);
  EXPECT_EQ(code_of(f.ask(q)), errc::not_found);
}

// ---------------------------------------------------------------- a longer lease for a restart

struct restarting : fixture {
  restarting() {
    (void)register_incarnation(1);
    pb::Command c;
    c.mutable_cluster_level()->set_level(testing::tested_level());
    (void)run(c);
  }
  /// Registers node 1 with the given incarnation. `left` is the time remaining of its previous
  /// lease, in seconds.
  pb::Answer register_incarnation(std::uint64_t incarnation, std::uint32_t left = 0) {
    auto n = node_of(1);
    n.set_level(limits::level);
    n.set_incarnation(incarnation);
    n.set_lease_seconds(left);
    return register_node(n);
  }
  pb::Answer request_lease(std::uint32_t seconds, std::uint64_t incarnation = 1) {
    pb::Command c;
    c.mutable_node_lease()->set_node(1);
    c.mutable_node_lease()->set_incarnation(incarnation);
    c.mutable_node_lease()->set_lease_seconds(seconds);
    return run(c);
  }
};

TEST(longer_lease, lasts_until_the_next_incarnation_reports_the_remaining_time) {
  restarting r;
  EXPECT_EQ(code_of(r.request_lease(60)), errc::ok);
  EXPECT_EQ(r.node(1).lease_seconds(), 60);
  EXPECT_EQ(r.node(1).state(), pb::NODE_CORDONED) << "a restarting node gets no new VMs";
  EXPECT_FALSE(r.node(1).cordoned());
  EXPECT_EQ(code_of(r.request_lease(5)), errc::ok);
  EXPECT_EQ(r.node(1).lease_seconds(), 60)
      << "a lease that may already have been granted is never shortened";
  EXPECT_EQ(code_of(r.register_incarnation(1)), errc::ok);
  EXPECT_EQ(r.node(1).lease_seconds(), 60)
      << "a delayed registration of the same incarnation changes nothing";
  EXPECT_EQ(code_of(r.register_incarnation(2, 48)), errc::ok);
  EXPECT_EQ(r.node(1).lease_seconds(), 48);
  EXPECT_EQ(r.node(1).state(), pb::NODE_READY);
  EXPECT_EQ(code_of(r.register_incarnation(3)), errc::ok);
  EXPECT_EQ(r.node(1).lease_seconds(), 0);
  EXPECT_EQ(code_of(r.request_lease(3600, 3)), errc::ok)
      << "a host shutdown may take an hour to stop its VMs";
  EXPECT_EQ(r.node(1).lease_seconds(), 3600);
}

TEST(longer_lease, requires_a_live_incarnation_and_has_a_maximum_length) {
  restarting r;
  EXPECT_EQ(code_of(r.request_lease(60, 2)), errc::conflict);
  EXPECT_EQ(code_of(r.request_lease(3601)), errc::invalid_argument);
  (void)r.node_down(1);
  EXPECT_EQ(code_of(r.request_lease(60)), errc::conflict);
  EXPECT_EQ(r.node(1).lease_seconds(), 0);
}

TEST(longer_lease, is_an_unknown_command_at_level_0) {
  fixture f;
  f.register_node(1);
  pb::Command c;
  c.mutable_node_lease()->set_node(1);
  c.mutable_node_lease()->set_incarnation(1);
  c.mutable_node_lease()->set_lease_seconds(60);
  EXPECT_EQ(code_of(f.run(c)), errc::internal);
  EXPECT_EQ(f.node(1).lease_seconds(), 0);
}

}  // namespace
}  // namespace blixard::state
