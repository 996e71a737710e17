// Tests the files that VMs keep on nodes. A disk binds its VM to the disk's node, and only an
// explicit delete removes the disk. Also tests VMs that finish or crash repeatedly, and spec
// validation.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>

#include "messages/domain/levels.hpp"
#include "messages/uuid.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/placement.hpp"
#include "runtime/state/rules/data/rollback.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using ::testing::ElementsAre;
using testing::fixture;
using testing::GiB;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using testing::MiB;
using testing::set_report_reason;

/// Three nodes with 8 vCPUs and 8 GiB each, at the tested feature level.
struct disks : ::testing::Test {
  fixture f;
  void SetUp() override {
    for (const std::uint64_t id : {1, 2, 3}) join_node(id, 1);
    raise_level();
  }
  void join_node(std::uint64_t id, std::uint64_t incarnation) {
    auto n = fixture::node_of(id);
    n.set_incarnation(incarnation);
    n.set_level(limits::level);
    ASSERT_EQ(code_of(f.register_node(n)), errc::ok);
  }
  void raise_level() {
    pb::Command c;
    c.mutable_cluster_level()->set_level(testing::tested_level());
    ASSERT_EQ(code_of(f.run(c)), errc::ok);
  }
  static std::string id(char c) { return std::string(uuid_bytes, c); }
  static pb::VmSpec with_disk(const std::string& name) {
    auto spec = fixture::spec_of(name);
    spec.set_disk_bytes(GiB);
    return spec;
  }
  pb::Vm create(const pb::VmSpec& spec, std::uint64_t node, char uuid = 'u', char disk = 'd') {
    auto c = fixture::create_command(spec, node);
    c.mutable_vm_create()->set_uuid(id(uuid));
    c.mutable_vm_create()->set_disk_id(id(disk));
    const auto a = f.run(c);
    EXPECT_EQ(code_of(a), errc::ok) << a.message();
    return a.vm();
  }
  /// Creates the VM "db", which writes to its disk on node 1, and then marks node 1 as down.
  void lose_db() {
    create(with_disk("db"), 1);
    f.observe("db", pb::PHASE_RUNNING);
    f.node_down(1);
  }
  pb::Answer place(const std::string& name, std::uint64_t node) {
    return f.place(f.vm(name).id(), f.vm(name).generation(), node);
  }
  pb::Answer start(const std::string& name, bool accept_loss) {
    pb::Command c;
    c.mutable_vm_action()->set_name(name);
    c.mutable_vm_action()->set_accept_loss(accept_loss);
    return f.run(c);
  }
  pb::Answer give_up(const std::string& name, bool untouched) {
    auto one = f.vm_report_for(name, pb::PHASE_FAILED);
    one.set_gave_up(true);
    one.set_untouched(untouched);
    one.set_reason("exited with code 1");
    return f.report(f.vm(name).node(), one);
  }
  pb::Answer files(std::uint64_t node, const std::vector<pb::KeptFiles>& kept,
                   const std::vector<std::string>& removed = {}, std::uint64_t incarnation = 1) {
    pb::Command c;
    auto& update = *c.mutable_node_files();
    update.set_node(node);
    update.set_incarnation(incarnation);
    for (const auto& k : kept) *update.add_kept() = k;
    for (const auto& r : removed) update.add_removed(r);
    return f.run(c);
  }
  static pb::KeptFiles kept(const std::string& file, const std::string& vm) {
    pb::KeptFiles k;
    k.set_id(file);
    k.set_vm(vm);
    k.set_tenant("default");
    return k;
  }
  pb::Answer remove(const std::string& file, std::uint64_t node = 0) {
    pb::Command c;
    c.mutable_disk_remove()->set_node(node);
    c.mutable_disk_remove()->set_id(file);
    return f.run(c);
  }
  std::vector<std::string> removals(std::uint64_t node) const {
    const auto n = f.sm.node(node_id{node});
    return {n->removals().begin(), n->removals().end()};
  }
};

// ---------------------------------------------------------------- a disk binds its VM to a node

TEST_F(disks, a_vm_waits_for_the_node_with_its_disk_and_returns_there) {
  lose_db();
  const auto vm = f.vm("db");
  EXPECT_EQ(vm.phase(), pb::PHASE_PENDING);
  EXPECT_EQ(vm.node(), 0U);
  EXPECT_EQ(vm.reason(), "its disk is on node 1, which is down");
  const auto refused = place("db", 2);
  EXPECT_EQ(code_of(refused), errc::unplaceable);
  EXPECT_EQ(refused.hint(), testing::worded("bring node 1 back, or start it elsewhere and accept "
                                            "the loss of data: `vm start db --accept-loss`",
                                            "bring node 1 back, or start it elsewhere without what "
                                            "is there: `vm start db --accept-loss`"));
  ASSERT_EQ(refused.decision().rejected_size(), 1) << "nodes without the disk are not listed";
  EXPECT_EQ(refused.decision().rejected(0).reasons(0), "is down: its lease expired");
  EXPECT_EQ(code_of(start("db", false)), errc::unplaceable) << "--accept-loss was not given";
  join_node(1, 2);
  if (testing::tested_level() < 2) place("db", 2);  // from level 2, the registration does this
  EXPECT_EQ(f.vm("db").node(), 1U) << "regardless of the planner's choice";
}

TEST_F(disks, planner_explain_and_cache_respect_the_disks_location) {
  create(with_disk("db"), 2);
  const auto in = f.sm.inventory();
  const auto vm = f.vm("db");
  const auto locations = locations_of(vm, in->level);
  EXPECT_THAT(locations, ElementsAre(2));
  const auto bound = plan(*in, vm.spec(), {.locations = locations});
  ASSERT_EQ(bound.candidates_size(), 1);
  EXPECT_EQ(bound.node(), 2U);
  EXPECT_NE(shape_of(vm.spec(), {.locations = locations}), shape_of(vm.spec(), {}));
  pb::Query q;
  q.mutable_vm_explain()->set_name("db");
  const auto decision = f.ask(q).decision();
  EXPECT_EQ(decision.candidates_size(), 1);
  ASSERT_EQ(decision.rejected_size(), 2);
  EXPECT_EQ(decision.rejected(0).reasons(0), "the VM's disk is on node 2");
}

TEST_F(disks, accept_loss_starts_a_vm_with_a_new_disk_if_the_old_one_is_unreachable) {
  lose_db();
  const auto started = start("db", true);
  ASSERT_EQ(code_of(started), errc::ok) << started.message();
  const auto& vm = started.vm();
  EXPECT_NE(vm.node(), 1U);
  ASSERT_EQ(vm.disks_size(), 1);
  EXPECT_EQ(vm.disks(0).id().size(), uuid_bytes);
  EXPECT_NE(vm.disks(0).id(), id('d')) << "the old disk must never be taken for the new one";
  EXPECT_EQ(vm.disks(0).format(), "");
  EXPECT_THAT(locations_of(vm, 1), ElementsAre(vm.node()));
  EXPECT_THAT(vm.traces(), ::testing::Contains(1));
  const auto has_event = std::ranges::any_of(vm.events(), [](const pb::VmEvent& e) {
    if (testing::tested_level() >= rescue_level)
      return e.text() == "disk 'db' is lost, and starts empty";
    return e.text() ==
           testing::worded("the user accepted the loss of its disk, whose files stay on node 1",
                           "its owner gave up its disk, which stays on node 1");
  });
  EXPECT_TRUE(has_event);
  ASSERT_EQ(f.node(1).kept_size(), 1);
  EXPECT_EQ(f.node(1).kept(0).id(), id('d'));
  EXPECT_EQ(f.node(1).kept(0).vm(), "db");
  f.act("db", pb::VM_DELETE);
  EXPECT_THAT(removals(1), ::testing::Not(::testing::Contains(id('d'))))
      << "the abandoned disk is kept for inspection";
}

TEST_F(disks, accept_loss_gives_a_process_a_new_directory) {
  create(with_disk("job"), 1);
  auto one = f.vm_report_for("job", pb::PHASE_RUNNING);
  one.set_backend(pb::BACKEND_PROCESS);
  f.report(1, one);
  f.node_down(1);
  const auto vm = start("job", true).vm();
  EXPECT_EQ(vm.uuid().size(), uuid_bytes);
  EXPECT_NE(vm.uuid(), id('u'))
      << "the process must not find its old directory if it returns to node 1";
  EXPECT_EQ(f.node(1).kept(0).id(), id('u'));
}

TEST_F(disks, accept_loss_keeps_a_disk_that_is_available) {
  create(with_disk("db"), 1);
  f.observe("db", pb::PHASE_RUNNING);
  f.act("db", pb::VM_STOP);
  f.observe("db", pb::PHASE_STOPPED);
  EXPECT_EQ(start("db", true).vm().disks(0).id(), id('d'));
}

TEST_F(disks, a_vm_cannot_stay_on_the_node_whose_disk_it_has_given_up) {
  create(with_disk("db"), 1);
  f.observe("db", pb::PHASE_RUNNING);
  f.observe("db", pb::PHASE_FAILED);
  f.cordon(1);
  f.run(testing::from_text<pb::Command>(
      "node_pools { node: 1 incarnation: 1 pools { has_failed: true } }"));
  pb::Command cancel;
  cancel.mutable_vm_move()->set_name("db");
  const bool waits = start("db", true).vm().move_to() != 0;
  EXPECT_EQ(waits, testing::tested_level() >= return_vms_level);
  EXPECT_EQ(f.run(cancel).message().find("no longer has its disk") != std::string::npos,
            testing::tested_level() >= rollback_level);
}

TEST_F(disks, a_vm_that_its_node_gave_up_on_is_retried_there_after_the_back_off) {
  create(with_disk("db"), 1);
  f.observe("db", pb::PHASE_RUNNING);
  f.clock_ms = 10'000;
  // The node has lost its records and reports the disk as untouched, although it was in use.
  give_up("db", true);
  const auto vm = f.vm("db");
  ASSERT_EQ(vm.phase(), pb::PHASE_PENDING);
  EXPECT_FALSE(may_place(vm, node_id{1}, 10'000));
  EXPECT_TRUE(may_place(vm, node_id{1}, vm.retry_ms()));
  EXPECT_EQ(place("db", 2).vm().node(), 1U);
}

TEST_F(disks, a_disk_that_was_never_opened_does_not_bind_its_vm) {
  auto spec = fixture::spec_of("imported");
  spec.mutable_qemu()->set_disk_image("/images/only-on-node-2");
  create(spec, 1);
  give_up("imported", true);
  EXPECT_THAT(locations_of(f.vm("imported"), 1), IsEmpty());
  EXPECT_EQ(place("imported", 2).vm().node(), 2U);
  EXPECT_THAT(locations_of(f.vm("imported"), 1), ElementsAre(2));
}

TEST_F(disks, the_directory_of_a_process_always_binds_it) {
  auto spec = with_disk("job");
  spec.mutable_process()->add_argv("/bin/job");
  create(spec, 1);
  auto one = f.vm_report_for("job", pb::PHASE_FAILED);
  one.set_backend(pb::BACKEND_PROCESS);
  one.set_gave_up(true);
  one.set_untouched(true);  // it exited before it was reported as running
  f.report(1, one);
  EXPECT_THAT(locations_of(f.vm("job"), 1), ElementsAre(1));
}

TEST_F(disks, a_pinned_vm_is_retried_only_if_it_has_a_disk) {
  for (const bool disk : {true, false}) {
    auto spec = disk ? with_disk("with") : fixture::spec_of("without");
    spec.mutable_placement()->set_node(1);
    create(spec, 1, disk ? 'a' : 'b', disk ? 'c' : 'e');
    f.observe(spec.name(), pb::PHASE_RUNNING);
    give_up(spec.name(), false);
  }
  EXPECT_EQ(f.vm("with").phase(), pb::PHASE_PENDING);
  EXPECT_EQ(f.vm("without").phase(), pb::PHASE_FAILED);
}

TEST_F(disks, a_stopped_vm_keeps_its_allocation_on_the_node_with_its_disk) {
  create(with_disk("db"), 1);
  f.observe("db", pb::PHASE_RUNNING);
  f.act("db", pb::VM_STOP);
  f.observe("db", pb::PHASE_STOPPED);
  f.node_down(1);
  EXPECT_EQ(f.vm("db").node(), 1U);
  EXPECT_EQ(f.sm.inventory()->sums.allocated.vcpus, 0U)
      << "allocations on a node that is down do not count in the totals";
  const auto refused = start("db", false);
  EXPECT_EQ(code_of(refused), errc::unplaceable);
  EXPECT_THAT(refused.hint(), HasSubstr("--accept-loss"));
  EXPECT_EQ(f.vm("db").phase(), pb::PHASE_STOPPED);
  join_node(1, 2);
  EXPECT_EQ(f.sm.inventory()->sums.allocated.vcpus, 1U);
  EXPECT_EQ(start("db", false).vm().node(), 1U);
}

TEST_F(disks, a_vm_that_waits_for_its_node_keeps_its_capacity_there) {
  auto spec = with_disk("db");
  spec.set_memory_bytes(5 * GiB);
  create(spec, 1);
  f.observe("db", pb::PHASE_RUNNING);
  f.node_down(1);
  join_node(1, 2);
  auto other = fixture::spec_of("web");
  other.set_memory_bytes(5 * GiB);
  other.mutable_placement()->set_node(1);
  EXPECT_EQ(code_of(f.run(fixture::create_command(other, 1))), errc::unplaceable);
  f.cordon(1, true);
  if (testing::tested_level() < 2) place("db", 1);
  EXPECT_EQ(f.vm("db").node(), 1U)
      << "a cordon does not exclude a VM whose disk is already on the node";
  give_up("db", false);
  f.cordon(1, false);
  EXPECT_EQ(code_of(f.run(fixture::create_command(other, 1))), errc::unplaceable);
}

TEST_F(disks, a_waiting_vm_reports_why_its_node_cannot_run_it) {
  lose_db();
  auto full = fixture::node_of(1);
  full.set_incarnation(2);
  full.set_level(limits::level);
  full.mutable_capacity()->set_memory_bytes(0);
  ASSERT_EQ(code_of(f.register_node(full)), errc::ok);
  EXPECT_EQ(code_of(place("db", 1)), errc::unplaceable);
  EXPECT_THAT(f.vm("db").reason(),
              HasSubstr(testing::worded(
                  "its disk is on node 1, which cannot take it now: needs 256M memory",
                  "its disk is on node 1, which cannot take it now: needs 256 MiB memory")));
  EXPECT_THAT(f.vm("db").fix(), ::testing::Not(HasSubstr("add a node")));
}

TEST_F(disks, accept_loss_replaces_the_disk_of_a_failed_vm_on_a_live_node) {
  auto spec = with_disk("db");
  spec.mutable_restart()->set_when(pb::RESTART_NEVER);
  create(spec, 1);
  f.observe("db", pb::PHASE_RUNNING);
  f.observe("db", pb::PHASE_FAILED);
  EXPECT_EQ(start("db", false).vm().disks(0).id(), id('d'));
  f.observe("db", pb::PHASE_FAILED);
  f.run(testing::from_text<pb::Command>(
      "node_pools { node: 1 incarnation: 1 replicas { file: FILE_MISSING disk: '" + id('d') +
      "' } }"));
  const auto vm = start("db", true).vm();
  EXPECT_NE(vm.disks(0).id(), id('d'));
  EXPECT_EQ(vm.disks(0).format(), "");
}

TEST_F(disks, a_pending_removal_is_cancelled_if_the_vm_returns_to_the_node) {
  create(fixture::spec_of("web"), 1);
  f.observe("web", pb::PHASE_RUNNING);
  f.node_down(1);
  ASSERT_EQ(place("web", 2).vm().node(), 2U);
  join_node(1, 2);
  files(1, {kept(id('u'), "web")}, {}, 2);
  ASSERT_EQ(code_of(remove(id('u'))), errc::ok);
  ASSERT_THAT(removals(1), ElementsAre(id('u')));
  f.node_down(2);
  ASSERT_EQ(place("web", 1).vm().node(), 1U);
  EXPECT_THAT(removals(1), IsEmpty());
}

TEST_F(disks, a_vm_without_a_disk_fails_over_and_records_its_former_node) {
  create(fixture::spec_of("web"), 1);
  f.observe("web", pb::PHASE_RUNNING);
  f.node_down(1);
  EXPECT_EQ(f.vm("web").reason(), "node 1 is down: waits for another node");
  EXPECT_EQ(place("web", 2).vm().node(), 2U);
  EXPECT_THAT(f.vm("web").traces(), ElementsAre(1));
}

TEST_F(disks, the_list_of_former_nodes_is_bounded) {
  pb::Vm vm;
  for (std::uint64_t node = 1; node <= 2 * traces_max; ++node) {
    vm.set_node(node);
    leave_files(vm, false);
  }
  EXPECT_EQ(static_cast<std::size_t>(vm.traces_size()), traces_max);
  EXPECT_EQ(vm.traces(vm.traces_size() - 1), 2 * traces_max);
}

// ---------------------------------------------------------------- VMs of the first release

/// Two nodes in a cluster at feature level 0, that of the first release.
struct old_disks : disks {
  void SetUp() override {
    for (const std::uint64_t id : {1, 2}) join_node(id, 1);
  }
};

TEST_F(old_disks, bind_their_vm_only_after_the_level_is_raised) {
  create(with_disk("moved"), 1);
  EXPECT_EQ(f.vm("moved").disks_size(), 0);
  f.node_down(1);
  EXPECT_EQ(place("moved", 1).vm().node(), 2U);
  join_node(1, 2);
  const auto stays = create(with_disk("stays"), 1);
  raise_level();
  f.node_down(1, 2);
  EXPECT_THAT(locations_of(f.vm("stays"), 1), ElementsAre(1));
  EXPECT_EQ(f.vm("stays").disks(0).format(), "") << "the VM never ran";
  EXPECT_EQ(code_of(place("stays", 2)), errc::unplaceable);
  f.delete_now("stays");
  const auto pending = removals(1);
  ASSERT_EQ(pending.size(), 2U);
  const auto derived_id = [&](uuid_kind what) {
    return derived_uuid(cluster_id{7}, vm_id{stays.id()}, stays.created_index(), what);
  };
  EXPECT_EQ(id_of_removal(pending[0], cluster_id{7}), derived_id(uuid_kind::machine));
  EXPECT_EQ(id_of_removal(pending[1], cluster_id{7}), derived_id(uuid_kind::disk));
  EXPECT_EQ(id_of_removal(id('x'), cluster_id{7}), id('x'));
  EXPECT_EQ(id_of_removal("what?", cluster_id{7}), "");
}

TEST_F(old_disks, are_never_recreated_once_written_to) {
  create(with_disk("db"), 1);
  f.observe("db", pb::PHASE_RUNNING);
  create(with_disk("rests"), 1, 'r', 's');
  f.observe("rests", pb::PHASE_RUNNING);
  f.act("rests", pb::VM_STOP);
  f.observe("rests", pb::PHASE_STOPPED);
  raise_level();
  EXPECT_EQ(start("rests", false).vm().disks(0).format(), "raw");
  f.node_down(1);
  EXPECT_EQ(f.vm("db").disks(0).format(), "raw");
}

TEST_F(old_disks, cannot_be_removed_while_a_vm_uses_them) {
  create(with_disk("db"), 1);
  raise_level();
  f.node_down(1);
  join_node(1, 2);
  files(1, {kept(id('?'), "db")}, {}, 2);  // only nodes can derive the real ID
  EXPECT_EQ(code_of(remove(id('?'))), errc::invalid_state);
}

// ---------------------------------------------------------------- deleting

TEST_F(disks, a_vm_on_a_down_node_is_deleted_immediately_and_its_files_when_the_node_returns) {
  lose_db();
  EXPECT_EQ(f.delete_now("db").vm().reason(), "") << "deleting clears the reason for waiting";
  EXPECT_EQ(f.sm.size().vms, 0U);
  EXPECT_THAT(removals(1), ElementsAre(id('u'), id('d')));
  EXPECT_EQ(code_of(files(1, {}, {id('u')})), errc::conflict)
      << "a report from an earlier incarnation is rejected";
  join_node(1, 2);
  EXPECT_EQ(removals(1).size(), 2U) << "pending removals survive a node restart";
  EXPECT_EQ(code_of(files(1, {kept(id('k'), "old")}, {id('u')}, 2)), errc::ok);
  EXPECT_THAT(removals(1), ElementsAre(id('d')));
  EXPECT_EQ(f.node(1).kept(0).vm(), "old");
}

TEST_F(disks, a_removal_is_queued_if_the_node_goes_down_during_a_deletion) {
  create(with_disk("db"), 1);
  f.delete_now("db");
  EXPECT_EQ(f.vm("db").phase(), pb::PHASE_DELETING);
  EXPECT_EQ(f.create("db").hint(), testing::tested_level() < codes_level
                                       ? "wait until it is gone"
                                       : "`wait vm db --for deleted` waits until it is deleted");
  f.node_down(1);
  EXPECT_EQ(f.sm.size().vms, 0U);
  EXPECT_THAT(removals(1), ElementsAre(id('u'), id('d')));
}

TEST_F(disks, a_vm_being_deleted_shows_only_what_delays_the_deletion) {
  create(fixture::spec_of("web"), 1);
  auto one = f.vm_report_for("web", pb::PHASE_FAILED);
  one.set_reason("exited with code 1");
  f.report(1, one);
  EXPECT_EQ(f.act("web", pb::VM_DELETE).vm().reason(), "");
  one.set_generation(f.vm("web").generation());
  f.report(1, one);
  EXPECT_EQ(f.vm("web").reason(), "");
  one.set_phase(pb::PHASE_STOPPING);
  one.set_reason("does not die");
  f.report(1, one);
  EXPECT_EQ(f.vm("web").reason(), "does not die");
}

TEST_F(disks, deleting_a_vm_removes_its_files_from_former_nodes) {
  create(fixture::spec_of("web"), 1);
  f.node_down(1);
  place("web", 2);
  f.act("web", pb::VM_DELETE);
  EXPECT_THAT(removals(1), IsEmpty()) << "nothing is removed until the VM has stopped";
  auto gone = f.vm_report_for("web", pb::PHASE_STOPPED);
  gone.set_gone(true);
  f.report(2, gone);
  EXPECT_THAT(removals(1), ElementsAre(id('u')));
  EXPECT_THAT(removals(2), IsEmpty()) << "node 2 has already removed its files";
}

TEST_F(disks, removals_and_kept_files_are_bounded) {
  f.node_down(1);
  auto n = fixture::node_of(1, 20'000, 20'000 * GiB);
  n.set_incarnation(2);
  n.set_level(limits::level);
  f.register_node(n);
  std::vector<pb::KeptFiles> many;
  for (std::size_t i = 0; i < limits::kept_files_max + 5; ++i) many.push_back(kept(id('k'), "vm"));
  many.front().set_id("too short");
  files(1, many, {}, 2);
  EXPECT_EQ(static_cast<std::size_t>(f.node(1).kept_size()), limits::kept_files_max);
  auto spec = fixture::spec_of("vm");
  spec.set_memory_bytes(MiB);
  for (std::size_t i = 0; i <= limits::removals_max; ++i) {
    spec.set_name("vm" + std::to_string(i));
    f.create(spec, 1);
    f.act(spec.name(), pb::VM_DELETE);
  }
  f.node_down(1, 2);
  EXPECT_EQ(f.sm.size().vms, 0U);
  EXPECT_EQ(removals(1).size(), limits::removals_max);
}

TEST_F(disks, files_omitted_from_a_full_list_can_be_removed_by_naming_the_node) {
  std::vector<pb::KeptFiles> many;
  for (std::size_t i = 0; i + 1 < limits::kept_files_max; ++i) many.push_back(kept(id('k'), "vm"));
  files(1, many);
  EXPECT_EQ(code_of(remove(id('o'), 1)), errc::not_found)
      << "the node's list of kept files is complete";
  many.push_back(kept(id('k'), "vm"));
  files(1, many);
  const auto refused = remove(id('o'));
  EXPECT_EQ(code_of(refused), errc::not_found);
  EXPECT_THAT(refused.hint(), HasSubstr("--node 1"));
  for (int i = 0; i < 2; ++i) EXPECT_EQ(code_of(remove(id('o'), 1)), errc::ok);
  EXPECT_THAT(removals(1), ElementsAre(id('o')));
  create(with_disk("db"), 1);
  EXPECT_EQ(code_of(remove(id('d'), 1)), errc::invalid_state) << "a VM has its disk there";
}

TEST_F(disks, leftover_files_can_be_removed_unless_a_vm_uses_them) {
  lose_db();
  create(fixture::spec_of("web"), 2, 'w', 'x');
  f.node_down(2);
  place("web", 3);
  join_node(1, 2);
  join_node(2, 2);
  files(1, {kept(id('d'), "db"), kept(id('o'), "")}, {}, 2);
  files(2, {kept(id('w'), "web")}, {}, 2);
  const auto refused = remove(id('d'));
  EXPECT_EQ(code_of(refused), errc::invalid_state);
  EXPECT_THAT(refused.message(), HasSubstr(testing::tested_level() < left_directories_level
                                               ? "belongs to VM 'db', which has its disk there"
                                               : "is in use: VM 'db' has it"));
  EXPECT_EQ(code_of(remove(id('u'))), errc::invalid_state) << "the work directory of the same VM";
  EXPECT_EQ(code_of(remove(id('o'), 2)), errc::not_found) << "the files are on another node";
  EXPECT_EQ(code_of(remove(id('n'))), errc::not_found);
  EXPECT_EQ(code_of(remove("n")), errc::invalid_argument);
  EXPECT_EQ(code_of(remove(id('o'))), errc::ok);
  EXPECT_EQ(code_of(remove(id('o'))), errc::ok) << "the command is idempotent";
  EXPECT_THAT(removals(1), ElementsAre(id('o')));
  EXPECT_EQ(code_of(remove(id('w'))), errc::ok)
      << "leftover files of a VM that runs on another node";
  EXPECT_THAT(removals(2), ElementsAre(id('w')));
}

TEST_F(disks, an_unused_work_directory_can_be_removed_from_the_node_with_the_vms_disk) {
  create(with_disk("db"), 1);
  f.observe("db", pb::PHASE_RUNNING);
  files(1, {kept(id('u'), "db")});
  EXPECT_EQ(code_of(remove(id('u'))), errc::invalid_state) << "the VM runs on that node";
  f.node_down(1);
  ASSERT_EQ(f.vm("db").node(), 0U);
  const bool is_removable = testing::tested_level() >= left_directories_level;
  EXPECT_EQ(code_of(remove(id('u'))), is_removable ? errc::ok : errc::invalid_state);
  EXPECT_EQ(removals(1).size(), is_removable ? 1U : 0U);
  EXPECT_EQ(code_of(remove(id('d'))), errc::invalid_state) << "the disk still belongs to the VM";
}

// ---------------------------------------------------------------- VMs that finish or fail

TEST_F(disks, a_vm_that_finished_stays_stopped) {
  create(fixture::spec_of("job"), 1);
  f.observe("job", pb::PHASE_RUNNING);
  auto one = f.vm_report_for("job", pb::PHASE_STOPPED);
  one.set_finished(true);
  set_report_reason(one,
                    because(make_reason(reason::FINISHED), verbatim_reason("exited with code 0")));
  f.report(1, one);
  auto vm = f.vm("job");
  EXPECT_EQ(vm.desired(), pb::DESIRED_STOPPED);
  EXPECT_EQ(vm.phase(), pb::PHASE_STOPPED);
  EXPECT_EQ(vm.crashes(), 0U);
  EXPECT_EQ(vm.events(vm.events_size() - 1).text(), "finished: exited with code 0");
  f.report(1,
           f.vm_report_for("job", pb::PHASE_STOPPED));  // the node confirms the new desired state
  EXPECT_EQ(f.vm("job").reason(), "finished: exited with code 0");
  f.node_down(1);
  EXPECT_EQ(f.vm("job").phase(), pb::PHASE_STOPPED);
  EXPECT_EQ(start("job", false).vm().phase(), pb::PHASE_SCHEDULED);
}

TEST_F(disks, a_vm_that_is_never_to_be_restarted_stays_where_it_failed) {
  auto spec = fixture::spec_of("once");
  spec.mutable_restart()->set_when(pb::RESTART_NEVER);
  create(spec, 1);
  give_up("once", false);
  EXPECT_EQ(f.vm("once").phase(), pb::PHASE_FAILED);
  EXPECT_EQ(f.vm("once").node(), 1U);
}

TEST_F(disks, a_waiting_vm_shows_the_complete_first_line_of_its_failure) {
  create(fixture::spec_of("web"), 1);
  auto one = f.vm_report_for("web", pb::PHASE_FAILED);
  one.set_gave_up(true);
  const std::string remedy = "`qemu-img convert -O qcow2 '" + std::string(200, 'd') + ".vmdk'`";
  one.set_reason(remedy + "\n" + std::string(3000, 'x'));
  f.report(1, one);
  const auto vm = f.vm("web");
  EXPECT_EQ(vm.reason(),
            testing::worded("node 1 could not run it: ", "node 1 gave it up: ") + remedy);
  ASSERT_EQ(vm.rejected_size(), 1);
  EXPECT_THAT(vm.rejected(0).reasons(0), HasSubstr(std::string(3000, 'x')));
}

TEST_F(disks, a_crash_loop_does_not_push_other_events_out_of_the_history) {
  create(fixture::spec_of("web"), 1);
  for (int i = 1; i <= 20; ++i) {
    auto up = f.vm_report_for("web", pb::PHASE_RUNNING);
    up.set_pid(static_cast<std::uint64_t>(i));
    f.report(1, up);
    auto down = f.vm_report_for("web", pb::PHASE_FAILED);
    auto why = verbatim_reason("exited with code 3");
    *why.mutable_then() = make_reason(reason::RESTARTS, {static_cast<std::uint64_t>(i), 20, 5000});
    set_report_reason(down, std::move(why));
    f.report(1, down);
  }
  std::vector<std::string> all;
  const auto vm = f.vm("web");
  for (const auto& e : vm.events()) all.push_back(e.text());
  if (f.sm.contents().level() >= problems_level) {
    EXPECT_THAT(all.at(2), ::testing::MatchesRegex("was down for .* \\[19 times\\]"));
    all.erase(all.begin() + 2);
  }
  EXPECT_THAT(all, ElementsAre("created", "placed on node 1: most_available",
                               "runs on node 1 as process 20, qemu " +
                                   testing::worded("[started 20 times]", "[20 times]"),
                               "failed: exited with code 3 (restart 20 of 20 in 5 s) [20 times]"));
}

// ---------------------------------------------------------------- spec validation

TEST_F(disks, specs_that_no_node_could_start_are_refused) {
  struct {
    const char* what;
    errc code;
    void (*change)(pb::VmSpec&);
  } const rows[] = {
      {"a relative image", errc::invalid_argument,
       [](pb::VmSpec& s) { s.mutable_qemu()->set_disk_image("disk.img"); }},
      {"a relative kernel", errc::invalid_argument,
       [](pb::VmSpec& s) { s.mutable_qemu()->set_kernel("./vmlinuz"); }},
      {"a relative backing image", errc::invalid_argument,
       [](pb::VmSpec& s) { s.mutable_qemu()->add_backing_images("base"); }},
      {"a zero byte", errc::invalid_argument,
       [](pb::VmSpec& s) { s.mutable_process()->add_argv(std::string("a\0b", 3)); }},
      {"a variable without a name", errc::invalid_argument,
       [](pb::VmSpec& s) {
         s.mutable_process()->add_argv("true");
         s.mutable_process()->add_env();
       }},
      {"a long argument", errc::too_large,
       [](pb::VmSpec& s) { s.mutable_process()->add_argv(std::string(128 * 1024, 'x')); }},
      {"many arguments", errc::too_large,
       [](pb::VmSpec& s) {
         for (int i = 0; i < 1000; ++i) s.mutable_process()->add_argv(std::string(1000, 'x'));
       }},
      {"a stop timeout of days", errc::invalid_argument,
       [](pb::VmSpec& s) { s.set_stop_timeout_seconds(24 * 3600 + 1); }},
      {"an unknown restart policy", errc::invalid_argument,
       [](pb::VmSpec& s) { s.mutable_restart()->set_when(static_cast<pb::RestartWhen>(9)); }},
  };
  for (const auto& row : rows) {
    auto spec = fixture::spec_of("web");
    row.change(spec);
    const auto a = f.create(spec, 1);
    EXPECT_EQ(code_of(a), row.code) << row.what;
    EXPECT_LT(a.message().size(), 200U) << row.what;
  }
  EXPECT_EQ(create(fixture::spec_of("web"), 1).spec().stop_timeout_seconds(), 90U);
}

TEST_F(old_disks, newer_validation_and_defaults_do_not_apply_at_level_0) {
  auto spec = fixture::spec_of("web");
  spec.mutable_qemu()->set_disk_image("disk.img");
  EXPECT_EQ(create(spec, 1).spec().stop_timeout_seconds(), 0U);
}

}  // namespace
}  // namespace blixard::state
