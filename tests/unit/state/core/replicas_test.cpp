// Tests the replicas of a VM's disks: which state changes are allowed, where replicas are placed,
// and where the VM can start.
#include "runtime/state/core/replicas.hpp"
#include "messages/domain/levels.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "messages/domain/idle_disks.hpp"
#include "messages/domain/removals.hpp"
#include "messages/uuid.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/rules/cluster/drains.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using ::testing::ElementsAre;
using testing::fixture;
using testing::GiB;
using ::testing::HasSubstr;
using change = pb::CopiesChange;

/// Three nodes at the tested feature level. create() adds the VM "db" with a 1 GiB disk, which has
/// two replicas by default.
struct vm_replicas : ::testing::Test {
  fixture f;
  void SetUp() override {
    for (const std::uint64_t id : {1, 2, 3}) join_node(id, 1);
    pb::Command c;
    c.mutable_cluster_level()->set_level(testing::tested_level());
    ASSERT_EQ(code_of(f.run(c)), errc::ok);
  }
  void join_node(std::uint64_t id, std::uint64_t incarnation, std::uint64_t disk = 0,
                 const std::string& zone = {}) {
    auto n = fixture::node_of(id);
    n.set_incarnation(incarnation);
    n.set_level(limits::level);
    n.set_disk(disk == 0 ? id * 100 : disk);
    n.mutable_capacity()->set_disk_bytes(100 * GiB);
    if (!zone.empty()) {
      auto& l = *n.add_labels();
      l.set_key("zone");
      l.set_value(zone);
    }
    const auto a = f.register_node(n);
    ASSERT_EQ(code_of(a), errc::ok) << a.message();
  }
  pb::Vm create(std::uint64_t node, std::uint32_t wanted = 0) {
    auto spec = fixture::spec_of("db");
    spec.set_disk_bytes(GiB);
    spec.set_backend(pb::BACKEND_QEMU);
    spec.set_copies(wanted);
    auto c = fixture::create_command(spec, node);
    c.mutable_vm_create()->set_uuid(std::string(uuid_bytes, 'u'));
    c.mutable_vm_create()->set_disk_id(std::string(uuid_bytes, 'd'));
    const auto a = f.run(c);
    EXPECT_EQ(code_of(a), errc::ok) << a.message();
    return a.vm();
  }
  errc change_replicas(change::What what, std::uint64_t copy = 0, int older = 0) {
    const auto vm = f.vm("db");
    pb::Command c;
    auto& update = *c.mutable_copies_change();
    update.set_vm(vm.id());
    update.set_node(vm.node());
    update.set_generation(vm.copies_generation() - static_cast<std::uint64_t>(older));
    update.set_what(what);
    update.set_copy(copy);
    update.add_stamped(vm.node());
    if (copy != 0) update.add_stamped(copy);
    return code_of(f.run(c));
  }
  std::vector<std::uint64_t> replica_nodes() {
    const auto vm = f.vm("db");
    std::vector<std::uint64_t> out;
    for (const auto& c : vm.disks(0).copies()) out.push_back(c.node());
    return out;
  }
  std::vector<std::uint64_t> locations() { return locations_of(f.vm("db"), 1); }
  std::uint64_t other() { return replica_nodes().back(); }
  errc place() {
    const auto vm = f.vm("db");
    pb::Command c;
    c.mutable_vm_place()->set_vm(vm.id());
    c.mutable_vm_place()->set_generation(vm.generation());
    return code_of(f.run(c));
  }
  pb::Vm start_with_loss() {
    pb::Command c;
    auto& action = *c.mutable_vm_action();
    action.set_name("db");
    action.set_action(pb::VM_START);
    action.set_accept_loss(true);
    const auto a = f.run(c);
    EXPECT_EQ(code_of(a), errc::ok) << a.message();
    return a.vm();
  }
  /// Runs the VM on node 1, with an in-sync replica on another node.
  void run_with_two_replicas() {
    create(1);
    ASSERT_EQ(change_replicas(change::OPEN), errc::ok);
    f.observe("db", pb::PHASE_RUNNING);
    ASSERT_EQ(change_replicas(change::IN_SYNC, other()), errc::ok);
  }
};

TEST_F(vm_replicas, a_new_disk_gets_a_second_replica_that_starts_out_of_sync) {
  const auto vm = create(1);
  ASSERT_EQ(vm.disks(0).copies_size(), 2);
  EXPECT_EQ(vm.disks(0).copies(1).state(), pb::Disk::COPY_OUT);
  EXPECT_THAT(locations(), ElementsAre(1));
}

TEST_F(vm_replicas, three_replicas_are_placed_on_three_nodes) {
  create(1, 3);
  EXPECT_THAT(replica_nodes(), ::testing::UnorderedElementsAre(1, 2, 3));
}

TEST_F(vm_replicas, a_disk_has_a_single_replica_if_requested) {
  create(1, 1);
  EXPECT_THAT(replica_nodes(), ElementsAre(1));
}

TEST_F(vm_replicas, are_placed_in_another_zone_if_possible) {
  join_node(1, 2, 0, "a");
  join_node(2, 2, 0, "a");
  join_node(3, 2, 0, "b");
  create(1);
  EXPECT_EQ(other(), 3u);
}

TEST_F(vm_replicas, allocate_only_disk_space_on_their_node) {
  create(1);
  const auto in = f.sm.inventory();
  EXPECT_EQ(in->find(node_id{other()})->allocated, (resources{0, 0, GiB}));
  pb::Command c;
  auto& action = *c.mutable_vm_action();
  action.set_name("db");
  action.set_action(pb::VM_DELETE);
  action.set_force(true);
  ASSERT_EQ(code_of(f.run(c)), errc::ok);
  const auto vm = f.vm("db");
  pb::Command gone;
  auto& report = *gone.mutable_vm_report();
  report.set_node(1);
  auto& one = *report.add_vms();
  one.set_vm(vm.id());
  one.set_generation(vm.generation());
  one.set_phase(pb::PHASE_DELETING);
  one.set_gone(true);
  ASSERT_EQ(code_of(f.run(gone)), errc::ok);
  EXPECT_EQ(f.sm.inventory()->sums.allocated, resources{});
}

TEST_F(vm_replicas, a_change_with_a_stale_generation_is_rejected) {
  create(1);
  ASSERT_EQ(change_replicas(change::OPEN), errc::ok);
  EXPECT_EQ(change_replicas(change::IN_SYNC, other(), 1), errc::conflict);
  EXPECT_THAT(locations(), ElementsAre(1));
}

TEST_F(vm_replicas, the_last_in_sync_replica_cannot_be_marked_out_of_date) {
  if (testing::tested_level() >= restored_replicas_level)
    GTEST_SKIP() << "at this feature level the replicas are compared instead";
  create(1);
  EXPECT_EQ(change_replicas(change::OUT, 1), errc::invalid_state);
}

TEST_F(vm_replicas, if_all_were_restored_from_backups_each_is_checked_before_the_vm_starts) {
  if (testing::tested_level() < restored_replicas_level)
    GTEST_SKIP() << "at this feature level the VM never starts again";
  run_with_two_replicas();
  const auto replica_node = other();
  ASSERT_EQ(change_replicas(change::OUT, replica_node), errc::ok);
  ASSERT_EQ(change_replicas(change::OUT, 1), errc::ok) << "the file on node 1 is out of date too";
  auto vm = f.vm("db");
  EXPECT_EQ(vm.node(), 0U);
  EXPECT_THAT(vm.reason(),
              HasSubstr(testing::worded("restored from backups?", "put back from backups?")));
  EXPECT_EQ(locations().size(), 2U) << "any of them may be the newest";
  f.node_down(replica_node);
  EXPECT_EQ(place(), errc::unplaceable);
  vm = f.vm("db");
  EXPECT_THAT(vm.reason(),
              HasSubstr(testing::worded("must be checked first", "has to be seen first")));
  EXPECT_THAT(vm.fix(), HasSubstr("`vm start db --accept-loss`"));
  join_node(replica_node, 2);
  ASSERT_EQ(place(), errc::ok);
  const auto node = f.vm("db").node();
  ASSERT_EQ(change_replicas(change::OPEN), errc::ok);
  EXPECT_THAT(locations(), ElementsAre(node))
      << "the VM started on this node, and the other replica must be compared";
}

TEST_F(vm_replicas, after_an_unclean_shutdown_only_the_local_replica_is_in_sync) {
  run_with_two_replicas();
  ASSERT_EQ(locations().size(), 2u);
  ASSERT_EQ(change_replicas(change::OPEN), errc::ok);  // a second start without a preceding CLOSE
  EXPECT_THAT(locations(), ElementsAre(1));
}

TEST_F(vm_replicas, after_a_clean_shutdown_all_stay_in_sync) {
  run_with_two_replicas();
  ASSERT_EQ(change_replicas(change::CLOSE), errc::ok);
  ASSERT_EQ(change_replicas(change::OPEN), errc::ok);
  EXPECT_EQ(locations().size(), 2u);
}

TEST_F(vm_replicas, a_vm_whose_node_is_down_is_placed_on_a_node_with_an_in_sync_replica) {
  run_with_two_replicas();
  const auto replica_node = other();
  f.node_down(1);
  const auto vm = f.vm("db");
  EXPECT_EQ(vm.node(), 0u);
  EXPECT_THAT(vm.reason(), HasSubstr("waits for another node"));
  ASSERT_EQ(place(), errc::ok);
  EXPECT_EQ(f.vm("db").node(), replica_node);
}

TEST_F(vm_replicas, a_vm_waits_for_the_node_with_the_only_in_sync_replica) {
  run_with_two_replicas();
  ASSERT_EQ(change_replicas(change::OUT, other()), errc::ok);
  f.node_down(1);
  const auto vm = f.vm("db");
  EXPECT_THAT(vm.reason(), HasSubstr("its disk is on node 1, which is down"));
  EXPECT_EQ(place(), errc::unplaceable);
}

TEST_F(vm_replicas, accept_loss_starts_from_the_newest_out_of_date_replica) {
  run_with_two_replicas();
  const auto replica_node = other();
  ASSERT_EQ(change_replicas(change::OUT, replica_node), errc::ok);
  f.node_down(1);
  const auto vm = start_with_loss();
  EXPECT_EQ(vm.node(), replica_node);
  EXPECT_EQ(vm.disks(0).id(), std::string(uuid_bytes, 'd')) << "the VM keeps its disk";
}

TEST_F(vm_replicas, a_vm_never_starts_from_a_partly_rewritten_replica) {
  run_with_two_replicas();
  const auto replica_node = other();
  ASSERT_EQ(change_replicas(change::OUT, replica_node), errc::ok);
  ASSERT_EQ(change_replicas(change::REWRITE, replica_node), errc::ok);
  f.node_down(1);
  EXPECT_NE(start_with_loss().disks(0).id(), std::string(uuid_bytes, 'd'))
      << "the VM gets a new, empty disk";
}

TEST_F(vm_replicas, are_out_of_date_on_a_node_that_returns_with_another_data_directory) {
  run_with_two_replicas();
  const auto replica_node = other();
  f.node_down(replica_node);
  join_node(replica_node, 2, 4711);
  EXPECT_THAT(locations(), ElementsAre(1));
}

TEST_F(vm_replicas, the_leader_replaces_a_replica_whose_node_stays_down) {
  run_with_two_replicas();
  const auto lost = other();
  ASSERT_EQ(change_replicas(change::OUT, lost), errc::ok);
  f.node_down(lost);
  EXPECT_FALSE(replicas_wanted(*f.sm.inventory(), f.vm("db"), {}));
  const auto follow_the_leader = [&] {
    const patience limits{.is_long_down = [lost](node_id node) { return node.value() == lost; }};
    pb::Command c;
    const auto request = replicas_wanted(*f.sm.inventory(), f.vm("db"), limits);
    if (request) *c.mutable_copy_place() = *request;
    return request && code_of(f.run(c)) == errc::ok;
  };
  const std::uint64_t third = lost == 2 ? 3 : 2;
  ASSERT_TRUE(follow_the_leader());
  EXPECT_FALSE(follow_the_leader()) << "the old replica stays until the new one is in sync";
  ASSERT_EQ(change_replicas(change::IN_SYNC, third), errc::ok);
  ASSERT_TRUE(follow_the_leader());
  EXPECT_THAT(replica_nodes(), ElementsAre(1, third));
}

TEST_F(vm_replicas, a_pending_removal_does_not_cover_a_newer_replica_on_the_same_node) {
  run_with_two_replicas();
  const auto node = other();
  const auto place = [&](std::uint64_t add, std::uint64_t drop) {
    pb::Command c;
    c.mutable_copy_place()->set_vm(f.vm("db").id());
    c.mutable_copy_place()->set_generation(f.vm("db").copies_generation());
    c.mutable_copy_place()->set_add(add);
    c.mutable_copy_place()->set_drop(drop);
    return code_of(f.run(c));
  };
  if (testing::tested_level() >= evidence_level) {
    EXPECT_EQ(place(0, node), errc::invalid_state) << "nothing has read the other replica";
  }
  const std::uint64_t third = node == 2 ? 3 : 2;
  ASSERT_EQ(place(third, 0), errc::ok);
  ASSERT_EQ(change_replicas(change::IN_SYNC, third), errc::ok);
  ASSERT_EQ(place(0, node), errc::ok);
  const auto removals = f.sm.node(node_id{node})->removals();
  ASSERT_EQ(removals.size(), 1);
  EXPECT_EQ(removal_file_id(removals[0]), f.vm("db").disks(0).id());
  const auto newest = removal_max_stamp(removals[0]);
  EXPECT_EQ(newest, f.vm("db").copies_generation());
  ASSERT_EQ(place(node, 0), errc::ok);
  EXPECT_TRUE(f.sm.node(node_id{node})->removals().empty()) << "the node has a new replica";
  ASSERT_EQ(change_replicas(change::IN_SYNC, node), errc::ok);
  EXPECT_GT(replica_on(f.vm("db"), node_id{node})->stamp(), newest);
}

TEST_F(vm_replicas, a_cold_migration_syncs_a_replica_stops_the_vm_and_starts_it_on_the_target) {
  run_with_two_replicas();
  const std::uint64_t to = other() == 2 ? 3 : 2;
  pb::Command c;
  c.mutable_vm_move()->set_name("db");
  c.mutable_vm_move()->set_to(to);
  ASSERT_EQ(code_of(f.run(c)), errc::ok);
  EXPECT_FALSE(is_leaving(f.vm("db")))
      << "the VM keeps running until the target's replica is in sync";
  ASSERT_EQ(change_replicas(change::IN_SYNC, to), errc::ok);
  ASSERT_TRUE(is_leaving(f.vm("db")));
  f.observe("db", pb::PHASE_STOPPED);
  const auto vm = f.vm("db");
  EXPECT_EQ(vm.node(), to);
  EXPECT_EQ(vm.phase(), pb::PHASE_SCHEDULED);
  EXPECT_EQ(vm.move_to(), 0u);
  f.observe("db", pb::PHASE_RUNNING);
  const auto request = replicas_wanted(*f.sm.inventory(), f.vm("db"), {});
  ASSERT_TRUE(request) << "three replicas are one too many";
  EXPECT_EQ(request->drop(), 1u) << "the replica on the source node";
}

TEST_F(vm_replicas, a_vm_with_one_replica_is_restarted_to_migrate_and_ends_up_with_one_replica) {
  create(1, 1);
  f.observe("db", pb::PHASE_RUNNING);
  const auto before = f.vm("db");
  EXPECT_FALSE(is_replicated(before));
  pb::Command c;
  c.mutable_vm_move()->set_name("db");
  c.mutable_vm_move()->set_to(3);
  ASSERT_EQ(code_of(f.run(c)), errc::ok);
  EXPECT_EQ(f.vm("db").restarts(), before.restarts() + 1);
  EXPECT_GT(f.vm("db").generation(), before.generation());
  EXPECT_TRUE(is_replicated(f.vm("db")));
  ASSERT_EQ(change_replicas(change::OPEN), errc::ok);
  f.observe("db", pb::PHASE_RUNNING);
  ASSERT_EQ(change_replicas(change::IN_SYNC, 3), errc::ok);
  ASSERT_EQ(change_replicas(change::CLOSE), errc::ok);
  f.observe("db", pb::PHASE_STOPPED);
  ASSERT_EQ(f.vm("db").node(), 3u);
  ASSERT_EQ(change_replicas(change::OPEN), errc::ok);
  f.observe("db", pb::PHASE_RUNNING);
  auto request = replicas_wanted(*f.sm.inventory(), f.vm("db"), {});
  ASSERT_TRUE(request);
  EXPECT_EQ(request->drop(), 1u);
  pb::Command drop;
  *drop.mutable_copy_place() = *request;
  ASSERT_EQ(code_of(f.run(drop)), errc::ok);
  EXPECT_THAT(replica_nodes(), ElementsAre(3));
  EXPECT_FALSE(is_replicated(f.vm("db")));
}

TEST_F(vm_replicas, a_stopped_vm_whose_disk_is_on_one_node_migrates_only_from_level_3) {
  create(1, 1);
  f.observe("db", pb::PHASE_RUNNING);
  ASSERT_EQ(code_of(f.act("db", pb::VM_STOP)), errc::ok);
  f.observe("db", pb::PHASE_STOPPED);
  pb::Command c;
  c.mutable_vm_move()->set_name("db");
  c.mutable_vm_move()->set_to(3);
  EXPECT_EQ(f.run(c).message(), testing::tested_level() >= idle_replicas_level
                                    ? ""
                                    : "VM 'db' is stopped, with all of its disk only on node 1");
}

TEST_F(vm_replicas, are_not_placed_on_a_node_that_may_have_set_an_older_replica_aside) {
  create(1);
  auto vm = f.vm("db");
  const auto third = 2 + 3 - other();
  vm.add_traces(third);
  pb::Command c;
  auto& files = *c.mutable_node_files();
  files.set_node(third);
  files.set_incarnation(1);
  for (std::size_t i = 0; i + 1 < limits::kept_files_max; ++i)
    files.add_kept()->set_id(std::string(uuid_bytes, 'k'));
  ASSERT_EQ(code_of(f.run(c)), errc::ok);
  EXPECT_EQ(node_for_replica(*f.sm.inventory(), vm), node_id{third});
  files.add_kept()->set_id(std::string(uuid_bytes, 'k'));
  for (auto& kept : *files.mutable_kept()) kept.set_disk(true);
  ASSERT_EQ(code_of(f.run(c)), errc::ok);
  EXPECT_EQ(node_for_replica(*f.sm.inventory(), vm), node_id{})
      << "the node's list of kept files is full and may omit the old replica";
}

TEST_F(vm_replicas, need_the_default_guest_on_their_node_only_if_the_vm_boots_it) {
  auto vm = create(1, 1);
  for (const std::uint64_t id : {2, 3}) {
    auto n = *f.sm.inventory()->find(node_id{id})->info;
    n.set_incarnation(2);
    n.set_guest_missing("/g");
    ASSERT_EQ(code_of(f.register_node(n)), errc::ok);
  }
  const auto has_place = [&] { return static_cast<bool>(node_for_replica(*f.sm.inventory(), vm)); };
  EXPECT_EQ(has_place(), testing::tested_level() >= 3) << "as a last resort";
  vm.mutable_spec()->set_image("debian");
  EXPECT_EQ(has_place(), testing::tested_level() >= 2);
  vm.mutable_spec()->clear_image();
  vm.mutable_spec()->clear_name();
  EXPECT_EQ(has_place(), testing::tested_level() >= 2) << "a disk that is not attached to a VM";
}

TEST(replicas_in_doubt, any_may_be_the_newest_except_one_left_by_an_unfinished_migration) {
  for (const std::uint32_t wanted : {1, 2}) {
    pb::Vm vm;
    vm.mutable_spec()->set_copies(wanted);
    auto& disk = *vm.add_disks();
    for (const auto state : {pb::Disk::COPY_IN_SYNC, pb::Disk::COPY_REWRITTEN}) {
      auto& c = *disk.add_copies();
      c.set_node(static_cast<std::uint64_t>(disk.copies_size()));
      c.set_state(state);
    }
    mark_replicas_uncertain(vm, 7);
    EXPECT_TRUE(is_in_sync_on(vm, node_id{1}));
    EXPECT_EQ(is_in_sync_on(vm, node_id{2}), wanted == 2);
  }
}

TEST(idle_disks, one_that_awaits_its_image_follows_those_with_data_unless_it_may_have_any) {
  const auto stopped_vm = [](const std::string& system, const std::string& data) {
    return testing::from_text<pb::Vm>(
        "phase: PHASE_STOPPED desired: DESIRED_STOPPED "
        "spec { disk_bytes: 1 } disks_open: true disks { base: 'b' " +
        system + " } disks { name: 'data' " + data + " }");
  };
  const std::string blank = "copies { node: 1 }";
  const std::string written = "format: 'raw' copies { node: 1 stamp: 3 }";
  EXPECT_TRUE(has_idle_disks(stopped_vm(blank, written), workflows_level));
  EXPECT_FALSE(has_idle_disks(stopped_vm(blank, written), workflows_level - 1));
  EXPECT_FALSE(is_released_by_drain(stopped_vm(blank, written), workflows_level));
  for (const auto& system :
       {blank + " rollback {}", blank + " former {}", std::string{"copies { node: 1 stamp: 3 }"}})
    EXPECT_FALSE(has_idle_disks(stopped_vm(system, written), workflows_level)) << system;
  auto unwritten = stopped_vm(blank, blank);
  EXPECT_FALSE(has_idle_disks(unwritten, workflows_level));
  EXPECT_TRUE(is_released_by_drain(unwritten, workflows_level));
  unwritten.set_disks_opener(7);
  EXPECT_FALSE(is_released_by_drain(unwritten, workflows_level));
}

}  // namespace
}  // namespace blixard::state
