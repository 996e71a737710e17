// Tests live migration: the choice between live and cold, attempts, the handover, and the capacity
// reserved on the target node.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <functional>
#include <string>
#include <vector>

#include "messages/domain/levels.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/uuid.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/migration_state.hpp"
#include "runtime/state/core/replicas.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using testing::fixture;
using testing::from_text;
using testing::GiB;
using ::testing::HasSubstr;

/// Three identical nodes with 8 GiB of memory each. The VM "web" has 3 GiB and runs on node 1.
struct live_migration : ::testing::Test {
  fixture f;
  bool is_kvm = false;  // what report_running() reports

  void SetUp() override {
    if (testing::tested_level() < live_migration_level)
      GTEST_SKIP() << "at this feature level all migrations are cold";
    set_up(limits::level);
  }
  void set_up(std::uint32_t level) {
    for (const std::uint64_t id : {1, 2, 3}) {
      auto n = fixture::node_of(id);
      n.set_level(limits::level);
      *n.mutable_qemu() =
          from_text<pb::QemuOffer>("version: '7.2' cpus: 'Nehalem-v1' types: 'pc-q35-7.2'");
      ASSERT_EQ(code_of(f.register_node(n)), errc::ok);
    }
    ASSERT_EQ(code_of(run_text("cluster_level { level: " + std::to_string(level) + " }")),
              errc::ok);
    create("web");
  }
  pb::Answer run_text(const std::string& command) { return f.run(from_text<pb::Command>(command)); }
  void create(const std::string& name, std::uint64_t disk_bytes = 0) {
    auto spec = fixture::spec_of(name);
    spec.set_memory_bytes(3 * GiB);
    spec.set_disk_bytes(disk_bytes);
    auto c = fixture::create_command(spec, 1);
    c.mutable_vm_create()->set_uuid(std::string(uuid_bytes, name[0]));
    c.mutable_vm_create()->set_disk_id(std::string(uuid_bytes, name[1]));
    ASSERT_EQ(code_of(f.run(c)), errc::ok);
    report_running(name);
  }
  /// Reports the VM as running. `progress` is a pb::MoveProgress in text format.
  void report_running(const std::string& name, const std::string& progress = {}) {
    auto one = f.vm_report_for(name, pb::PHASE_RUNNING);
    one.set_live(true);
    if (is_kvm) one.set_accelerator("kvm");
    *one.mutable_started_as() = from_text<pb::Machine>("cpu: 'Nehalem-v1' type: 'pc-q35-7.2'");
    if (!progress.empty()) *one.mutable_move() = from_text<pb::MoveProgress>(progress);
    ASSERT_THAT(f.report(f.vm(name).node(), one).lines().lines(), ::testing::IsEmpty());
  }
  pb::Answer migrate(const std::string& more = "to: 2", const std::string& name = "web") {
    return run_text("who { name: 'alice' } vm_move { name: '" + name + "' " + more + " }");
  }
  void fail_attempt() {
    report_running("web", "generation: " + std::to_string(web().generation()) +
                              " failed { code: SAID said: 'broken pipe' }");
  }
  /// Builds the replica change that the VM's node would propose for the VM's current state.
  pb::Command change(pb::CopiesChange::What what, const std::string& name = "web") const {
    const auto vm = f.vm(name);
    pb::Command c;
    auto& update = *c.mutable_copies_change();
    update.set_vm(vm.id());
    update.set_node(vm.node());
    update.set_what(what);
    update.set_copy(vm.move_to());
    update.set_generation(vm.copies_generation());
    update.set_vm_generation(vm.generation());
    update.set_still_ms(30);
    return c;
  }
  pb::Command hand_over() const { return change(pb::CopiesChange::HAND_OVER); }
  pb::Vm web() const { return f.vm("web"); }
  std::string last_event() const { return web().events().rbegin()->text(); }
  std::uint64_t allocated_on(std::uint64_t node) const {
    return f.node(node).allocated().memory_bytes();
  }
};

TEST_F(live_migration, hands_the_vm_over_to_the_target_which_reports_the_downtime) {
  const auto before = web();
  const auto id = migrate().vm().move().index();
  EXPECT_TRUE(is_migrating_live(web()));
  EXPECT_FALSE(is_leaving(web()));
  ASSERT_EQ(code_of(f.run(hand_over())), errc::ok);
  EXPECT_EQ(web().node(), 2U);
  EXPECT_EQ(web().phase(), pb::PHASE_RUNNING);
  EXPECT_EQ(web().arrival().generation(), before.generation());
  EXPECT_GT(web().placed_index(), before.placed_index());
  report_running("web", "still_ms: 12");
  EXPECT_FALSE(web().has_arrival());
  EXPECT_EQ(web().moved().index(), id);
  EXPECT_EQ(web().events().rbegin()->text(),
            "migrated live from node 1 to node 2; downtime: 42 ms");
  EXPECT_EQ(web().restarts(), before.restarts());
}

TEST_F(live_migration, records_a_fresh_boot_if_the_memory_was_lost_on_the_target) {
  migrate();
  f.run(hand_over());
  f.observe("web", pb::PHASE_STARTING);
  EXPECT_EQ(web().moved().outcome(), pb::Moved::STARTED_ANEW);
}

TEST_F(live_migration, discards_the_transferred_memory_if_the_target_goes_down) {
  migrate();
  f.run(hand_over());
  f.node_down(2);
  EXPECT_FALSE(web().has_arrival());
  EXPECT_EQ(web().moved().outcome(), pb::Moved::STARTED_ANEW);
}

TEST_F(live_migration, rejects_a_handover_after_the_attempt_ended) {
  const std::vector<std::function<void()>> ends{[&] { migrate("to: 0"); },
                                                [&] { migrate("to: 3"); },
                                                [&] { migrate("to: 2 verify: true"); },
                                                [&] { fail_attempt(); },
                                                [&] { f.act("web", pb::VM_RESTART); },
                                                [&] { f.observe("web", pb::PHASE_STARTING); },
                                                [&] { migrate("to: 2 cold: true"); }};
  for (const auto& end : ends) {
    migrate("to: 0");
    report_running("web");
    ASSERT_TRUE(is_migrating_live(migrate().vm()));
    const auto late = hand_over();
    end();
    EXPECT_GT(web().generation(), late.copies_change().vm_generation());
    EXPECT_EQ(code_of(f.run(late)), errc::conflict);
  }
  EXPECT_EQ(web().node(), 1U);
}

TEST_F(live_migration, falls_back_to_cold_migration_if_the_guest_crashes) {
  migrate();
  f.observe("web", pb::PHASE_FAILED);
  EXPECT_FALSE(may_be_handed_over(web()));
  ASSERT_TRUE(is_leaving(web()));
  f.observe("web", pb::PHASE_STOPPED);
  EXPECT_EQ(web().node(), 2U);
  EXPECT_EQ(web().phase(), pb::PHASE_SCHEDULED);
}

TEST_F(live_migration, fails_after_three_attempts_and_the_vm_stays_on_its_node) {
  migrate();
  for (std::uint32_t n = 1; n < migration_attempts_max; ++n) fail_attempt();
  EXPECT_TRUE(is_migrating_live(web()));
  EXPECT_EQ(web().moving().reason(), "broken pipe");
  fail_attempt();
  EXPECT_EQ(web().move_to(), 0U);
  EXPECT_EQ(web().moved().outcome(), pb::Moved::FAILED);
  EXPECT_THAT(web().traces(), ::testing::ElementsAre(2))
      << "the VM's directory on node 2 is removed when the VM is deleted";
  EXPECT_EQ(last_event(),
            "stays on node 1 after 3 attempts to migrate it live to node 2: broken pipe");
  EXPECT_EQ(allocated_on(2), 0U);
}

TEST_F(live_migration, has_a_downtime_limit_only_under_kvm_and_without_verification) {
  EXPECT_THAT(migrate("to: 2 max_downtime_ms: 500").message(), HasSubstr("is emulated"));
  EXPECT_EQ(migrate().vm().moving().max_downtime_ms(), 0U);
  is_kvm = true;
  report_running("web");
  EXPECT_EQ(migrate().vm().moving().max_downtime_ms(), 1000U);
  EXPECT_EQ(migrate("to: 2 max_downtime_ms: 100").vm().moving().max_downtime_ms(), 100U);
  EXPECT_EQ(code_of(migrate("to: 2 max_downtime_ms: 99")), errc::invalid_argument);
  EXPECT_EQ(code_of(migrate("to: 2 max_downtime_ms: 1800001")), errc::invalid_argument);
  EXPECT_EQ(migrate("to: 2 verify: true").vm().moving().max_downtime_ms(), 0U);
}

TEST_F(live_migration, is_not_retried_for_a_guest_that_is_too_busy_for_the_downtime_limit) {
  is_kvm = true;
  report_running("web");
  migrate();
  report_running("web", "generation: " + std::to_string(web().generation()) +
                            " failed { code: DOWNTIME_TOO_LONG n: 1000 n: 7300 }");
  EXPECT_EQ(last_event(),
            "stays on node 1 after 1 attempt to migrate it live to node 2: even when throttled, "
            "its guest writes to memory too fast for the downtime limit of 1000 ms; it needs "
            "about 8 s");
}

TEST_F(live_migration, does_not_fall_back_to_cold_for_an_anonymous_client) {
  run_text("vm_move { name: 'web' to: 2 only_live: true }");  // as in a cluster without TLS
  for (std::uint32_t n = 0; n < migration_attempts_max; ++n) fail_attempt();
  EXPECT_EQ(web().move_to(), 0U);
  EXPECT_EQ(web().moved().outcome(), pb::Moved::FAILED);
}

TEST_F(live_migration, falls_back_to_cold_after_the_last_attempt_if_the_cluster_started_it) {
  run_text("vm_move { name: 'web' to: 2 else_cold: true }");
  for (std::uint32_t n = 0; n < migration_attempts_max; ++n) fail_attempt();
  EXPECT_TRUE(is_leaving(web()));
  EXPECT_EQ(last_event(),
            "migrates cold to node 2: live migration failed after 3 attempts: broken pipe");
}

TEST_F(live_migration, the_handover_requires_an_in_sync_replica_on_the_target_and_closed_disks) {
  create("db", GiB);
  const auto to = f.vm("db").disks(0).copies(1).node();
  f.run(change(pb::CopiesChange::OPEN, "db"));
  ASSERT_TRUE(migrate("to: " + std::to_string(to), "db").vm().moving().live());
  const auto handed = [&] { return code_of(f.run(change(pb::CopiesChange::HAND_OVER, "db"))); };
  f.run(change(pb::CopiesChange::OUT, "db"));
  f.run(change(pb::CopiesChange::CLOSE, "db"));
  EXPECT_FALSE(is_migrating_live(f.vm("db")));
  EXPECT_EQ(handed(), errc::invalid_state);
  f.run(change(pb::CopiesChange::OPEN, "db"));
  f.run(change(pb::CopiesChange::IN_SYNC, "db"));
  EXPECT_TRUE(is_migrating_live(f.vm("db")));
  EXPECT_EQ(handed(), errc::invalid_state);
  f.run(change(pb::CopiesChange::CLOSE, "db"));
  EXPECT_EQ(handed(), errc::ok);
  EXPECT_EQ(f.vm("db").node(), to);
}

TEST_F(live_migration, recreates_the_targets_replica_if_it_was_about_to_be_dropped) {
  create("db", GiB);
  const auto to = f.vm("db").disks(0).copies(1).node();
  pb::CopyPlace drop;
  drop.set_generation(f.vm("db").copies_generation());
  drop.set_drop(to);
  ASSERT_EQ(code_of(migrate("to: " + std::to_string(to), "db")), errc::ok);
  auto late = f.vm("db");
  ASSERT_TRUE(place_replica(late, drop, 0));
  late.mutable_spec()->set_copies(1);  // the dropped replica was surplus
  const auto wanted = replicas_wanted(*f.sm.inventory(), late, {});
  ASSERT_TRUE(wanted);
  EXPECT_EQ(wanted->add(), to);
  ASSERT_TRUE(place_replica(late, *wanted, 0));
  EXPECT_FALSE(replicas_wanted(*f.sm.inventory(), late, {}));
}

TEST_F(live_migration, fails_if_the_target_is_down_at_the_handover) {
  migrate();
  f.node_down(2);
  f.run(hand_over());
  EXPECT_EQ(web().node(), 1U);
  EXPECT_EQ(web().moved().reason(), "node 2 is down");
}

TEST_F(live_migration, reserves_capacity_on_the_target_like_a_cold_migration) {
  auto spec = fixture::spec_of("big");
  spec.set_memory_bytes(4 * GiB);
  ASSERT_EQ(f.create(spec, 2).vm().node(), 2U);
  create("other");
  ASSERT_EQ(code_of(migrate()), errc::ok);
  EXPECT_EQ(allocated_on(1), 6 * GiB);
  EXPECT_EQ(allocated_on(2), 7 * GiB);
  EXPECT_EQ(
      migrate("to: 2", "other").message(),
      testing::worded("node 2 cannot take VM 'other': needs 3G memory, 1G of 8G free",
                      "node 2 cannot take VM 'other': needs 3 GiB memory, 1 GiB of 8 GiB free"));
  ASSERT_EQ(code_of(migrate("to: 2 cold: true")), errc::ok)
      << "the VM can reuse its own reservation";
  f.observe("web", pb::PHASE_STOPPED);
  EXPECT_EQ(web().node(), 2U);
  EXPECT_EQ(allocated_on(1), 3 * GiB);
  EXPECT_EQ(allocated_on(2), 7 * GiB);
}

TEST_F(live_migration, releases_the_reservation_if_the_source_node_gives_up_on_the_vm) {
  migrate();
  ASSERT_EQ(allocated_on(2), 3 * GiB);
  auto one = f.vm_report_for("web", pb::PHASE_FAILED);
  one.set_gave_up(true);
  f.report(1, one);
  ASSERT_EQ(web().node(), 0U);
  EXPECT_EQ(web().move_to(), 0U);
  EXPECT_EQ(allocated_on(2), 0U) << "the reservation would block placing the VM on node 2";
}

TEST_F(live_migration, can_be_planned_without_side_effects_and_only_live_rejects_a_cold_migration) {
  const auto plan = [&] {
    return f.ask(from_text<pb::Query>("move_plan { name: 'web' to: 3 }")).move_plan();
  };
  EXPECT_EQ(plan().ShortDebugString(), "from: 1 to: 3 live: true");
  auto one = f.vm_report_for("web", pb::PHASE_RUNNING);
  *one.mutable_started_as() = web().started_as();
  *one.mutable_not_live() = describe::verbatim_reason("it is old");
  f.report(1, one);
  EXPECT_FALSE(plan().live());
  EXPECT_EQ(plan().reason(), "it is old");
  EXPECT_EQ(migrate("to: 3 only_live: true").message(), "VM 'web' cannot migrate live: it is old");
  EXPECT_EQ(web().move_to(), 0U);
  migrate("to: 3");
  EXPECT_EQ(last_event(), "migrates cold to node 3: it is old");
}

TEST_F(live_migration, is_a_task_that_shows_the_progress_of_the_memory_transfer) {
  migrate();
  report_running("web", "generation: " + std::to_string(web().generation()) +
                            " left_bytes: 25 total_bytes: 100");
  const auto task = f.ask(from_text<pb::Query>("task_list {}")).tasks().items(0);
  EXPECT_EQ(task.percent(), 75U);
  EXPECT_THAT(task.waiting(0), HasSubstr("its memory is being sent to node 2"));
}

struct migration_below_level_2 : live_migration {
  void SetUp() override { set_up(1); }
};

TEST_F(migration_below_level_2, is_cold_and_reserves_no_capacity) {
  ASSERT_EQ(code_of(run_text("vm_move { name: 'web' to: 2 verify: true }")), errc::ok);
  EXPECT_TRUE(is_leaving(web()));
  EXPECT_FALSE(web().has_moving());
  EXPECT_FALSE(web().live());
  EXPECT_EQ(allocated_on(2), 0U);
  EXPECT_NE(code_of(f.run(hand_over())), errc::ok);
}

}  // namespace
}  // namespace blixard::state
