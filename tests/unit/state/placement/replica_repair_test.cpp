// Tests that replicas are placed where their VM can start, and that the leader and the nodes repair
// them whether or not the VM runs. tests/sim/detached adds faults.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "messages/domain/levels.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/proto.hpp"
#include "runtime/consensus/controllers/replica_controller.hpp"
#include "runtime/state/rules/cluster/problems.hpp"
#include "tests/unit/state/idle_nodes.hpp"
#include "tests/unit/state/live_cluster.hpp"

namespace blixard::state {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::UnorderedElementsAre;

class replica_repair : public testing::live_cluster {
 protected:
  static constexpr std::int64_t timeout_ms = 60'000;

  void SetUp() override {
    for (const std::uint64_t id : {1, 2, 3}) add_node(id);
  }
  /// Node 2 is alone in its zone, so that the replicas of VMs on node 1 prefer it.
  void add_node(std::uint64_t id, const std::string& more = {}) {
    const std::string zone = id == 2 ? "b" : "a";
    join_node(id, "labels { key: 'zone' value: '" + zone + "' } " + more);
  }
  /// Creates a running VM with a disk. Its other replica is not in sync yet.
  void create(const std::string& name, std::uint64_t node, const std::string& more = {}) {
    auto c = testing::fixture::create_command(
        testing::from_text<pb::VmSpec>("name: '" + name + "' disk_bytes: 1073741824 " + more),
        node);
    c.mutable_vm_create()->set_uuid((name + std::string(16, 'v')).substr(0, 16));
    c.mutable_vm_create()->set_disk_id((name + std::string(16, 'd')).substr(0, 16));
    ASSERT_EQ(f.run(c).vm().node(), node);
    report_running(name);
    guard_proposes(f.vm(name), pb::CopiesChange::OPEN);
  }
  void guard_proposes(const pb::Vm& vm, pb::CopiesChange::What what, std::uint64_t replica = 0) {
    pb::Command c;
    auto& change = *c.mutable_copies_change();
    change.set_vm(vm.id());
    change.set_node(vm.node());
    change.set_generation(f.vm(vm.spec().name()).copies_generation());
    change.set_what(what);
    change.set_copy(replica);
    for (const auto& each : vm.disks(0).copies()) change.add_stamped(each.node());
    ASSERT_EQ(f.run(c).message(), "");
  }
  void stop(const std::string& name) {
    f.act(name, pb::VM_STOP);
    guard_proposes(f.vm(name), pb::CopiesChange::CLOSE);
    f.observe(name, pb::PHASE_STOPPED);
  }
  void report_pool(std::uint64_t id, const std::string& problem) {
    const auto report = "node_pools { node: " + std::to_string(id) +
                        " incarnation: " + std::to_string(f.node(id).incarnation()) +
                        " pools { size_bytes: 107374182400 problem: '" + problem + "' } }";
    ASSERT_EQ(f.run(testing::from_text<pb::Command>(report)).message(), "");
  }
  void node_fails(std::uint64_t id) { f.node_down(id, f.node(id).incarnation()); }
  void remove_node(std::uint64_t id) {
    node_fails(id);
    const auto change = testing::from_text<pb::ConfChange>(
        "changes { op: CONF_REMOVE node: " + std::to_string(id) + " }");
    f.apply_bytes(change.SerializeAsString(), entry_kind::conf);
  }

  /// Applies what the leader proposes three seconds later. Returns the number of commands.
  std::size_t lead() {
    f.clock_ms += 3000;
    const auto commands =
        leader.due(f.sm, f.clock_ms, static_cast<std::uint64_t>(f.clock_ms) * 1'000'000);
    for (const auto& command : commands)
      EXPECT_EQ(f.apply_bytes(command.text()).answer->message(), "");
    return commands.size();
  }
  /// Runs the leader, the nodes and the guards until none of them has work left.
  void settle() {
    for (int round = 0; round < 30; ++round) {
      const auto before = f.sm.applied_index();
      lead();
      for (const auto& vm : f.sm.vms_after({}, 1000))
        for (const auto& c : vm->disks(0).copies())
          if (vm->phase() == pb::PHASE_RUNNING && !is_in_sync(c) && is_up(c.node()))
            guard_proposes(*vm, pb::CopiesChange::IN_SYNC, c.node());
      for (std::uint64_t id = 1; id <= f.sm.size().nodes; ++id)
        for (const auto& command :
             is_up(id) ? testing::idle_proposals_of(f, id) : std::vector<pb::Command>{})
          f.run(command);
      if (f.sm.applied_index() == before) return;
    }
    ADD_FAILURE() << "the replicas keep changing";
  }
  [[nodiscard]] bool is_up(std::uint64_t id) const { return is_healthy(f.node(id)); }

  /// Lists the nodes of the replicas, negated for those that are not in sync.
  static std::vector<std::int64_t> replicas(const pb::Vm& vm) {
    std::vector<std::int64_t> out;
    for (const auto& c : vm.disks(0).copies())
      out.push_back(static_cast<std::int64_t>(c.node()) * (is_in_sync(c) ? 1 : -1));
    return out;
  }
  [[nodiscard]] std::vector<std::int64_t> replicas(const std::string& name) const {
    return replicas(f.vm(name));
  }
  [[nodiscard]] pb::Answer query(const std::string& text) const {
    return f.ask(testing::from_text<pb::Query>(text));
  }
  [[nodiscard]] pb::Vm shown(const std::string& name) const {
    return query("vm_show { name: '" + name + "' }").vm();
  }

  consensus::replica_controller leader{timeout_ms};
  const std::string pair = "placement { anti_affinity_group: 'web' }";
};

TEST_F(replica_repair, a_new_replica_goes_where_the_vm_can_start) {
  add_node(1,
           "labels { key: 'fast' } devices { name: 'gpu' } qemu { uefi: true swtpm: true cpus: "
           "'Milan' }");
  add_node(2, "capacity { memory_bytes: 1073741824 } qemu { cpus: 'Nehalem' }");
  add_node(3,
           "labels { key: 'fast' } devices { name: 'gpu' } qemu { uefi: true swtpm: true cpus: "
           "'Milan' }");
  create("plain", 1);
  EXPECT_THAT(replicas("plain"), ElementsAre(1, -2));
  create("other", 2, pair + " ports { host: 2222 guest: 22 }");
  int count = 0;
  for (const std::string& needs : std::vector<std::string>{
           pair, "ports { host: 2222 guest: 22 }",
           "placement { constraints { key: 'fast' exists: true } }", "memory_bytes: 2147483648",
           "devices: 'gpu'", "firmware: FIRMWARE_UEFI", "cpu: 'Milan'"}) {
    const auto name = "vm" + std::to_string(++count);
    create(name, 1, needs);
    EXPECT_THAT(replicas(name), ElementsAre(1, -3)) << needs;
    EXPECT_TRUE(shown(name).misplaced().empty()) << needs;
  }
}

TEST_F(replica_repair, without_a_suitable_node_the_replica_goes_elsewhere_with_a_warning) {
  add_node(1, "labels { key: 'fast' }");
  create("db", 1, "placement { constraints { key: 'fast' exists: true } }");
  settle();
  EXPECT_THAT(replicas("db"), ElementsAre(1, 2));
  ASSERT_EQ(shown("db").misplaced_size(), 1);
  EXPECT_EQ(shown("db").misplaced(0).node(), 2U);
  EXPECT_THAT(shown("db").misplaced(0).reasons(0), HasSubstr("fast"));
  add_node(4, "labels { key: 'fast' }");
  settle();
  EXPECT_THAT(replicas("db"), ElementsAre(1, 4));
  EXPECT_TRUE(shown("db").misplaced().empty());
}

TEST_F(replica_repair, only_a_vm_that_is_not_pinned_is_listed_as_unable_to_fail_over) {
  add_node(1, "labels { key: 'fast' }");
  create("db", 1, "placement { constraints { key: 'fast' exists: true } }");
  create("pinned", 1, "placement { node: 1 }");
  settle();
  node_knowledge known;
  known.now_ms = f.clock_ms;
  const auto shown_list = shown_problems(find_problems({f.sm.contents(), known}), {});
  std::vector<std::string> listed;
  for (const auto& problem : shown_list.items())
    if (problem.key().ends_with("/failover")) listed.push_back(problem.name());
  EXPECT_THAT(listed, ElementsAre("db"));
}

TEST_F(replica_repair, a_lost_pool_is_not_forecast_as_a_lack_of_room) {
  if (testing::tested_level() < damage_level) GTEST_SKIP() << "requires a higher feature level";
  create("db", 1);
  settle();
  report_pool(2, "not mounted");
  const auto plan = f.ask(testing::from_text<pb::Query>("cluster_plan { fail: 1 }"));
  ASSERT_EQ(plan.forecast().vms_size(), 1) << plan.message();
  EXPECT_EQ(plan.forecast().vms(0).what(), pb::Fate::WAITS_FOR_DISK);
}

TEST_F(replica_repair, a_misplaced_replica_is_dropped_only_when_its_replacement_is_in_sync) {
  create("web1", 1, pair);
  settle();
  create("web2", 2, pair);
  for (int i = 0; i < 19; ++i) lead();
  EXPECT_THAT(replicas("web1"), ElementsAre(1, 2)) << "it may be misplaced only briefly";
  for (int i = 0; i < 5; ++i) lead();
  EXPECT_THAT(replicas("web1"), ElementsAre(1, 2, -3));
  settle();
  EXPECT_THAT(replicas("web1"), ElementsAre(1, 3));
  EXPECT_THAT(replicas("web2"), ElementsAre(2, 3));
  create("web3", 3, pair);
  settle();
  EXPECT_THAT(replicas("web1"), ElementsAre(1, 3)) << "no node is better";
}

TEST_F(replica_repair, a_vm_that_cannot_fail_over_gets_a_replica_where_it_can) {
  create("web1", 1, pair);
  settle();
  create("web2", 2, pair);
  node_fails(1);
  settle();
  f.place(f.vm("web1").id(), f.vm("web1").generation(), 0);
  EXPECT_EQ(f.vm("web1").node(), 3U);
}

TEST_F(replica_repair, a_frozen_guest_does_not_continue_after_its_disk_was_copied) {
  create("web1", 1, pair);
  settle();
  create("web2", 2, pair);
  node_fails(1);
  add_node(1);
  ASSERT_EQ(f.vm("web1").node(), 1U) << "it continues if nothing was copied";
  report_running("web1");
  node_fails(1);
  settle();
  add_node(1);
  EXPECT_EQ(f.vm("web1").phase(), pb::PHASE_PENDING);
}

TEST_F(replica_repair, the_replica_of_a_stopped_vm_is_not_moved_because_of_another_vm) {
  create("web1", 1, pair);
  settle();
  stop("web1");
  create("web2", 2, pair);
  for (int i = 0; i < 50; ++i) lead();
  EXPECT_THAT(replicas("web1"), ElementsAre(1, 2));
}

TEST_F(replica_repair, a_pinned_vm_keeps_the_replica_on_its_node_while_that_is_down) {
  create("db", 1, "placement { node: 1 }");
  settle();
  node_fails(1);
  lead();
  f.clock_ms += timeout_ms;
  settle();
  EXPECT_THAT(replicas("db"), ElementsAre(1, 2, 3));
  add_node(1);
  settle();
  EXPECT_THAT(replicas("db"), UnorderedElementsAre(1, ::testing::AnyOf(2, 3)));
}

TEST_F(replica_repair, only_a_few_replicas_are_relocated_at_a_time) {
  constexpr auto most = consensus::replica_controller::relocations_max;
  for (std::size_t i = 0; i <= most; ++i) create("vm" + std::to_string(i), 1);
  settle();
  add_node(2, "capacity { memory_bytes: 1 }");
  EXPECT_EQ(lead(), most);
  EXPECT_EQ(lead(), 0U);
  settle();
  for (std::size_t i = 0; i <= most; ++i)
    EXPECT_THAT(replicas("vm" + std::to_string(i)), ElementsAre(1, 3));
}

TEST_F(replica_repair, stopped_suspended_and_deleted_vms_replace_a_replica_on_a_removed_node) {
  for (const auto* name : {"stopped", "suspended", "deleted"}) create(name, 1);
  settle();
  stop("stopped");
  f.act("suspended", pb::VM_SUSPEND);
  auto saved = f.vm_report_for("suspended", pb::PHASE_STOPPED);
  saved.mutable_memory()->set_step(pb::MemoryReport::SAVED);
  f.report(1, saved);
  f.act("deleted", pb::VM_DELETE);
  auto gone = f.vm_report_for("deleted", pb::PHASE_DELETING);
  gone.set_gone(true);
  f.report(1, gone);
  remove_node(2);
  EXPECT_TRUE(shown("stopped").disks(0).copies(1).removed());
  EXPECT_TRUE(query("vm_list {}").vms().vms(0).disks(0).copies(1).removed());
  EXPECT_TRUE(query("disk_show { name: 'stopped' }").disks().items(0).disk().copies(1).removed());
  EXPECT_TRUE(query("trash_list {}").trash().items(0).vm().disks(0).copies(1).removed());
  settle();
  EXPECT_THAT(replicas("stopped"), ElementsAre(1, 3));
  EXPECT_THAT(replicas("suspended"), ElementsAre(1, 3));
  EXPECT_TRUE(f.vm("suspended").has_suspension());
  EXPECT_THAT(query("trash_list {}").trash().items(0).ready(), ElementsAre(1, 3));
  node_fails(1);
  EXPECT_EQ(run_text("vm_undelete { which { name: 'deleted' } }").vm().node(), 3U);
}

TEST_F(replica_repair, a_replica_in_the_trash_is_removed_only_after_the_others_have_been_read) {
  if (testing::tested_level() < trash_promise_level)
    GTEST_SKIP() << "requires a higher feature level";
  create("db", 1);
  settle();
  f.act("db", pb::VM_DELETE);
  auto gone = f.vm_report_for("db", pb::PHASE_DELETING);
  gone.set_gone(true);
  f.report(1, gone);
  const auto trashed = [this] { return f.sm.trash_after({}, 1).at(0)->vm(); };
  ASSERT_EQ(run_text("node_drain { node: 2 drain: true }").message(), "");
  for (int round = 0; round < 10; ++round) {
    lead();
    for (auto command : testing::idle_proposals_of(f, 1)) {
      command.mutable_copies_change()->set_has_doubts(true);  // the copy proves nothing
      if (command.copies_change().what() != pb::CopiesChange::VERIFY) f.run(command);
    }
  }
  EXPECT_THAT(replicas(trashed()), ElementsAre(1, 2, 3));
  EXPECT_TRUE(trashed().has_verifying());
  settle();
  EXPECT_THAT(replicas(trashed()), ElementsAre(1, 3));
  EXPECT_FALSE(trashed().has_verifying());
}

TEST_F(replica_repair, a_stopped_vm_with_one_replica_migrates_with_its_disk) {
  create("web", 1, "copies: 1");
  stop("web");
  ASSERT_EQ(run_text("vm_move { name: 'web' to: 3 }").message(), "");
  f.observe("web", pb::PHASE_STOPPED);
  EXPECT_EQ(f.vm("web").node(), 1U) << "the disk has not been copied yet";
  settle();
  f.observe("web", pb::PHASE_STOPPED);
  settle();
  EXPECT_EQ(f.vm("web").node(), 3U);
  EXPECT_EQ(f.vm("web").phase(), pb::PHASE_STOPPED);
  EXPECT_THAT(replicas("web"), ElementsAre(3));
}

TEST_F(replica_repair, a_stopped_vm_replaces_a_replica_on_a_node_that_stays_down) {
  create("db", 1);
  settle();
  stop("db");
  node_fails(2);
  settle();
  EXPECT_THAT(replicas("db"), ElementsAre(1, 2));
  f.clock_ms += timeout_ms;
  lead();
  EXPECT_THAT(replicas("db"), ElementsAre(1, 2, -3));
  settle();
  EXPECT_THAT(replicas("db"), ElementsAre(1, 3));
}

TEST_F(replica_repair, a_replica_in_an_unavailable_pool_stays_in_sync_but_is_not_relied_on) {
  if (testing::tested_level() < damage_level) GTEST_SKIP() << "requires a higher feature level";
  create("db", 1);
  settle();
  stop("db");
  report_pool(2, "not mounted");
  settle();
  EXPECT_THAT(replicas("db"), ElementsAre(1, 2));
  EXPECT_EQ(shown("db").disks(0).copies(1).usability(), pb::Disk::POOL_UNAVAILABLE);
  report_pool(2, "");
  f.clock_ms += timeout_ms;
  settle();
  EXPECT_THAT(replicas("db"), ElementsAre(1, 2)) << "the pool has returned in time";

  report_pool(1, "not mounted");
  f.clock_ms += timeout_ms;
  lead();
  EXPECT_THAT(replicas("db"), ElementsAre(1, 2, -3));
  settle();
  EXPECT_THAT(replicas("db"), ElementsAre(2, 3));

  report_pool(2, "not mounted");
  report_pool(3, "not mounted");
  report_pool(1, "");
  f.clock_ms += timeout_ms;
  settle();
  EXPECT_THAT(replicas("db"), ElementsAre(2, 3)) << "either may be the last good one";
}

TEST_F(replica_repair, two_of_three_replicas_are_replaced_although_only_four_can_exist) {
  create("db", 1, "copies: 3");
  settle();
  add_node(4);
  add_node(5);
  run_text("node_drain { node: 2 drain: true }");
  run_text("node_drain { node: 3 drain: true }");
  settle();
  EXPECT_THAT(replicas("db"), UnorderedElementsAre(1, 4, 5));
}

TEST_F(replica_repair, a_start_voids_a_copy_even_if_the_guest_never_opened_its_disks) {
  create("db", 1);
  stop("db");
  ASSERT_EQ(f.run(testing::idle_proposals_of(f, 1).at(0)).message(), "");
  const auto in_sync = testing::idle_proposals_of(f, 1).at(0);
  ASSERT_EQ(in_sync.copies_change().what(), pb::CopiesChange::IN_SYNC);
  f.act("db", pb::VM_START);
  EXPECT_NE(f.run(in_sync).error(), 0U);
  f.act("db", pb::VM_STOP);
  f.observe("db", pb::PHASE_STOPPED);
  EXPECT_NE(f.run(in_sync).error(), 0U);
  EXPECT_THAT(replicas("db"), ElementsAre(1, -2));
}

TEST_F(replica_repair, an_out_of_date_replica_is_not_overwritten_from_an_unfit_source) {
  create("db", 1);
  stop("db");
  EXPECT_TRUE(testing::idle_proposals_of(f, 1, true).empty());
  EXPECT_EQ(testing::idle_proposals_of(f, 1).at(0).copies_change().what(),
            pb::CopiesChange::REWRITE);
}

TEST_F(replica_repair, a_vm_that_has_lost_its_drive_migrates_only_to_an_in_sync_replica) {
  create("db", 1);
  settle();
  ASSERT_THAT(replicas("db"), ElementsAre(1, 2));
  const auto vm = f.vm("db");
  const auto failed =
      run_text("copies_change { what: OUT node: 1 copy: 1 diskless: true failure: 'EIO' vm: " +
               std::to_string(vm.id()) + " generation: " + std::to_string(vm.copies_generation()) +
               " stamped: 2 }");
  ASSERT_EQ(failed.message(), "");
  ASSERT_EQ(run_text("vm_move { name: 'db' to: 2 }").message(), "");
  EXPECT_EQ(run_text("vm_move { name: 'db' to: 3 }").message(),
            "VM 'db' has lost its drive on node 1, so its disks cannot be copied to node 3");
  EXPECT_EQ(f.vm("db").move_to(), 2U);
}

TEST_F(replica_repair, a_node_plans_a_limited_number_of_tasks) {
  constexpr auto most = replication::idle_replicas::tasks_max;
  add_node(1, "capacity { vcpus: 100 memory_bytes: 107374182400 }");
  for (std::size_t i = 0; i <= most; ++i) {
    create("vm" + std::to_string(i), 1);
    stop("vm" + std::to_string(i));
  }
  EXPECT_EQ(testing::idle_proposals_of(f, 1).size(), most);
}

}  // namespace
}  // namespace blixard::state
