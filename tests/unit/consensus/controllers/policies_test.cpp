// Tests policies: the state machine's rules, driven by the leader's policy controller and clock.
#include "runtime/state/rules/data/policies.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <fstream>
#include <iterator>
#include <set>
#include <string>
#include <vector>

#include "messages/proto.hpp"
#include "runtime/state/rules/data/backup_view.hpp"
#include "runtime/state/rules/data/policy_view.hpp"
#include "tests/unit/consensus/controllers/policy_fixture.hpp"

namespace blixard::consensus::policy_tests {
namespace {

using state::testing::code_of;
using ::testing::Contains;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::Not;

TEST(backup_view, matches_the_metrics_page_used_by_the_alert_tests) {
  state::policy_table rules;
  state::coverage_table covers;
  rules.put(from_text<pb::Policy>("name: 'nightly'"));
  covers.put(from_text<pb::Cover>(
      "key: 'nightly/1' policy: 'nightly' vm_id: 1 tenant: 'shop' vm: 'db' good_id: 1 "
      "good_ms: 1700000000000 late_ms: 1 test { verdict: FAILED }"));
  std::ifstream file{BLIXARD_SOURCES "/tests/unit/consensus/backup_page.txt"};
  EXPECT_EQ((state::backup_view{rules.frozen(), covers.frozen()}.exposition()),
            std::string(std::istreambuf_iterator<char>{file}, {}));
}

// ---------------------------------------------------------------- state machine and leader

TEST_F(policies, each_labelled_vm_gets_one_backup_a_night_starting_the_next_night) {
  vm("web", 1);
  vm("db", 2);
  ASSERT_EQ(execute("vm_create { spec { name: 'toy' disk_bytes: 1048576 } }").message(), "");
  nightly();
  EXPECT_THAT(finish_runs(), IsEmpty());
  EXPECT_EQ(listed().items(0).counts().never(), 2U);
  EXPECT_EQ(listed().items(0).next_ms(), new_year + day + 2 * hour);
  at(day + 2 * hour - 1);
  EXPECT_THAT(finish_runs(), IsEmpty());
  at(day + 2 * hour);
  EXPECT_EQ(run_on(1).date(), 20270102U);
  EXPECT_EQ(query("task_list { only_jobs: true }").tasks().items(0).by(), "policy nightly");
  EXPECT_THAT(finish_runs(), ElementsAre("web", "db"));
  EXPECT_EQ(query("task_list { only_jobs: true }").tasks().items_size(), 0);
  leader = {};  // a new leader takes over
  at(day + 23 * hour);
  EXPECT_THAT(finish_runs(), IsEmpty());
  EXPECT_EQ(listed().items(0).counts().good(), 2U);
  at(2 * day + 2 * hour);
  EXPECT_THAT(finish_runs(), ElementsAre("web", "db"));
  EXPECT_EQ(events("backup.done").size(), 4U);
}

TEST_F(policies, allows_one_run_per_node_and_four_per_target_oldest_backup_first) {
  for (std::uint64_t node = 3; node <= 6; ++node) add_node(node);
  for (std::uint64_t node = 1; node <= 6; ++node) vm("a" + std::to_string(node), node);
  nightly();
  at(day + 2 * hour);
  std::size_t busy = 0;
  for (std::uint64_t node = 1; node <= 6; ++node) busy += run_on(node).id() != 0 ? 1 : 0;
  EXPECT_EQ(busy, 4U);
  EXPECT_EQ(finish_runs().size(), 6U);
  vm("new", 1);
  EXPECT_THAT(finish_runs(), IsEmpty()) << "a new VM waits for the next scheduled time";
  at(2 * day + 2 * hour);
  EXPECT_EQ(run_on(1).vm(), "new");
  EXPECT_EQ(run_on(6).id(), 0U);
  end(run_on(1));
  EXPECT_EQ(run_on(1).vm(), "a1");
}

TEST_F(policies, a_failed_backup_is_retried_after_5_15_and_45_minutes_and_is_late_next_night) {
  vm("db", 1);
  nightly();
  at(day + 2 * hour);
  std::int64_t now = day + 2 * hour;
  for (const std::int64_t pause : {5 * minute, 15 * minute, 45 * minute}) {
    fail(1);
    EXPECT_EQ(series(), "") << "no alert fires while attempts remain";
    at((now += pause) - 1);
    EXPECT_EQ(run_on(1).id(), 0U);
    at(now);
  }
  EXPECT_EQ(run_on(1).attempt(), 4U);
  fail(1);
  at(day + 20 * hour);
  EXPECT_EQ(run_on(1).id(), 0U);
  EXPECT_EQ(cover("db").standing(), pb::Cover::FAILING);
  EXPECT_EQ(listed().items(0).covers(0).trouble(), "the target is full");
  EXPECT_EQ(
      events("backup.failed").front(),
      "db: its backup by policy nightly failed: the target is full (attempt 1; retrying in 5 min)");
  EXPECT_THAT(series(), HasSubstr("blixard_vm_backup_missing_since_timestamp_seconds{tenant="
                                  "\"default\",vm=\"db\",policy=\"nightly\"} 1798804800\n"));
  at(2 * day + 2 * hour);
  EXPECT_EQ(cover("db").late_ms(), f.clock_ms);
  EXPECT_EQ(state::count_backups(f.sm.policies().tables()).vms.late(), 1U);
  EXPECT_THAT(events("backup.late"),
              ElementsAre("db: its backup by policy nightly is late: none has succeeded yet"));
  EXPECT_THAT(finish_runs(), ElementsAre("db"));
  EXPECT_EQ(cover("db").standing(), pb::Cover::GOOD);
  EXPECT_THAT(series(), Not(HasSubstr("missing")));
}

TEST_F(policies, a_run_ends_when_its_node_is_lost_and_its_late_report_is_rejected) {
  replicated_vm("db");
  nightly();
  at(day + 2 * hour);
  const auto first = run_on(1);
  add_node(1, 2);
  run_controller();
  const auto second = run_on(1);
  EXPECT_EQ(second.attempt(), 2U);
  EXPECT_EQ(code_of(end(first)), errc::conflict);
  f.node_down(1, 2);
  run_controller();
  EXPECT_EQ(code_of(end(second)), errc::conflict);
  EXPECT_EQ(cover("db").good_id(), 0U);
  EXPECT_EQ(run_on(2).attempt(), 3U) << "the next attempt uses the other replica";
  f.node_down(2);
  run_controller();
  EXPECT_EQ(cover("db").trouble(), "no node with an in-sync replica of its disk is up");
  add_node(2, 2);
  run_controller();
  EXPECT_THAT(finish_runs(), ElementsAre("db"));
}

TEST_F(policies, a_run_that_times_out_is_not_retried_that_day_and_runs_last_the_next_night) {
  vm("a", 1);
  vm("b", 1);
  nightly();
  at(day + 2 * hour);
  EXPECT_EQ(run_on(1).limit_seconds(), 12 * 3600U);
  end(run_on(1), "error: 3 overdue: true");
  EXPECT_THAT(cover("a").trouble(), HasSubstr("it was aborted at its time limit of 12h"));
  at(day + 20 * hour);
  EXPECT_THAT(finish_runs(), ElementsAre("b"));
  execute("policy_set { policy { name: 'nightly' limit_seconds: 60 } fields: 16 }");
  at(2 * day + 2 * hour);
  EXPECT_EQ(run_on(1).limit_seconds(), 60U);
  EXPECT_THAT(finish_runs(), ElementsAre("b", "a"));
}

TEST_F(policies, missed_nights_cause_a_single_catch_up_run) {
  vm("db", 1);
  nightly();
  at(5 * day + 15 * hour);
  EXPECT_EQ(run_on(1).date(), 20270106U);
  EXPECT_THAT(finish_runs(), ElementsAre("db"));
  EXPECT_THAT(
      events("policy.due"),
      ElementsAre("policy nightly: is due for 2027-01-06, after missing 4 scheduled dates"));
}

TEST_F(policies, daylight_saving_changes_neither_skip_nor_repeat_a_night) {
  vm("db", 1);
  nightly();
  for (const std::int64_t first_day : {84, 301}) {  // two days before each clock change
    at(first_day * day + 12 * hour);
    execute(
        "policy_set { policy { name: 'nightly' zone: 'Europe/Berlin' minute: 150 } fields: [6, 8] "
        "}");
    finish_runs();
    std::vector<std::uint32_t> dates;
    for (std::int64_t t = 0; t < 3 * day; t += 20 * minute) {
      at(first_day * day + 12 * hour + t);
      if (run_on(1).id() != 0) dates.push_back(run_on(1).date() % 10000);
      finish_runs();
    }
    EXPECT_EQ(dates, first_day == 84 ? std::vector({327U, 328U, 329U})
                                     : std::vector({1030U, 1031U, 1101U}));
  }
}

TEST_F(policies, clock_jumps_neither_repeat_a_night_nor_block_later_nights) {
  vm("db", 1);
  nightly();
  at(day + 3 * hour);
  EXPECT_THAT(finish_runs(), ElementsAre("db"));
  at(day + 1 * hour);
  at(day + 3 * hour);
  EXPECT_THAT(finish_runs(), IsEmpty());
  at(3650 * day + 3 * hour);
  fail(1);
  at(day + 4 * hour);
  EXPECT_EQ(events("policy.clock").size(), 1U);
  EXPECT_EQ(run_on(1).date(), 20270102U) << "the next attempt does not wait for ten years";
  finish_runs();
  at(2 * day + 2 * hour);
  EXPECT_THAT(finish_runs(), ElementsAre("db"));
}

TEST_F(policies, a_run_finishes_but_none_follows_when_its_vm_is_deleted_or_unlabelled) {
  for (const auto* name : {"a", "b"}) vm(name, 1);
  vm("c", 2);
  nightly();
  at(day + 2 * hour);
  for (const std::string name : {"a", "b"})
    ASSERT_EQ(execute("vm_set { name: '" + name + "' without { labels { key: 'env' } } }").error(),
              0U);
  f.act("c", pb::VM_DELETE);
  EXPECT_FALSE(f.sm.policies().is_cancelled(run_on(2)));
  EXPECT_THAT(finish_runs(), ElementsAre("a", "c"));
  EXPECT_EQ(listed().items(0).counts().ByteSizeLong(), 0U);
  execute("vm_set { name: 'b' spec { labels { key: 'env' value: 'prod' } } }");
  EXPECT_EQ(cover("b").policy(), "nightly");
}

TEST_F(policies, two_policies_never_run_on_a_vm_in_parallel_even_during_a_migration) {
  replicated_vm("db");
  nightly();
  create("offsite", "minute: 120 keep { last: 1 } url: '/u'", "s");
  at(day + 2 * hour);
  ASSERT_EQ(execute("vm_move { name: 'db' to: 2 }").message(), "");
  f.observe("db", pb::PHASE_STOPPED);
  ASSERT_EQ(f.vm("db").node(), 2U) << f.vm("db").DebugString();
  run_controller();
  EXPECT_EQ(run_on(2).id(), 0U);
  end(run_on(1));
  EXPECT_EQ(run_on(2).policy(), "offsite");
}

TEST_F(policies, a_run_that_fails_after_a_migration_is_retried_at_once_on_the_new_node) {
  replicated_vm("db");
  nightly();
  at(day + 2 * hour);
  ASSERT_EQ(execute("vm_move { name: 'db' to: 2 }").message(), "");
  f.observe("db", pb::PHASE_STOPPED);
  fail(1);
  EXPECT_EQ(run_on(2).attempt(), 2U);
  fail(2);
  EXPECT_EQ(run_on(2).id(), 0U) << "the migration did not cause this failure, so the retry waits";
}

TEST_F(policies, a_manual_run_starts_after_the_request_and_has_one_attempt) {
  vm("db", 1);
  EXPECT_EQ(execute("policy_run { vm: 'db' }").message(), "no policy backs up VM 'db'");
  nightly();
  execute("policy_run { vm: 'db' }");
  run_controller();
  const auto asked = execute("policy_run { vm: 'db' }").index();
  end(run_on(1), "bytes: 7");
  EXPECT_LT(cover("db").ended_id(), asked);
  fail(1);
  EXPECT_GT(cover("db").ended_id(), asked);
  at(20 * hour);
  EXPECT_THAT(finish_runs(), IsEmpty());
  EXPECT_EQ(cover("db").bytes(), 7U);
}

TEST_F(policies, a_manual_run_is_restarted_once_when_its_node_is_lost) {
  vm("db", 1);
  nightly();
  const auto asked = execute("policy_run { vm: 'db' }").index();
  run_controller();
  add_node(1, 2);
  run_controller();
  EXPECT_GT(run_on(1).id(), cover("db").ended_id());
  EXPECT_EQ(cover("db").asked(), asked) << "`backup run` uses this field to keep waiting";
  add_node(1, 3);
  run_controller();
  EXPECT_EQ(run_on(1).id(), 0U);
  EXPECT_EQ(cover("db").asked(), 0U);
}

TEST_F(policies, a_cancelled_run_keeps_its_slot_until_its_node_has_stopped_it) {
  vm("db", 1);
  nightly();
  at(day + 2 * hour);
  execute("task_cancel: " + std::to_string(run_on(1).id()));
  EXPECT_TRUE(f.sm.policies().is_cancelled(run_on(1)));
  fail(1);
  at(day + 5 * hour);
  EXPECT_EQ(run_on(1).id(), 0U);
  at(2 * day + 2 * hour);
  EXPECT_EQ(code_of(execute("policy_forget: '/t'")), errc::invalid_state);
  execute("policy_delete: 'nightly'");
  EXPECT_TRUE(f.sm.policies().is_cancelled(run_on(1)));
  nightly();
  end(run_on(1));
  EXPECT_EQ(cover("db").good_id(), 0U) << "the run belonged to the deleted policy";
}

TEST_F(policies, secrets_outlive_their_policy_until_the_target_is_forgotten) {
  nightly();
  execute("policy_delete: 'nightly'");
  EXPECT_THAT(listed().idle_targets(), ElementsAre("/t"));
  EXPECT_EQ(f.sm.policies().targets().at(0).secrets(), "RESTIC_PASSWORD=hunter2");
  EXPECT_EQ(code_of(execute("policy_forget: '/t'")), errc::ok);
  EXPECT_EQ(create("again", "keep { days: 1 } url: '/t'").hint(), "add --secrets FILE");
}

TEST_F(policies, secrets_are_in_no_answer_event_or_backup_and_a_restored_policy_needs_them) {
  vm("db", 1);
  const std::string with_id =
      "client: 'c' seq: 1 policy_create { policy { name: 'nightly' zone: "
      "'UTC' keep { days: 1 } url: '/t' with_state: true } secrets: ";
  std::string all = execute(with_id + "'hunter2' }").DebugString();
  EXPECT_TRUE(f.apply(from_text<pb::Command>(with_id + "'other' }")).duplicate)
      << "the record used to detect duplicate commands does not depend on the secrets";
  all += create("nightly", "url: '/t'", "hunter2").DebugString();
  at(day + 2 * hour);
  for (const auto* q : {"policy_list {}", "policy_show { name: 'nightly' }", "event_list {}",
                        "vm_show { name: 'db' }", "task_list {}"})
    all += query(q).DebugString();
  const auto backup = f.sm.view().encode({.is_backup = true});
  EXPECT_THAT(all + std::string{backup.text()}, Not(HasSubstr("hunter2")));

  ASSERT_TRUE(f.sm.load(backup.bytes()));
  f.sm.begin_cluster({.member = node_id{1}, .unix_ms = f.clock_ms, .others_are_off = true});
  add_node(1, 2);
  run_controller();
  EXPECT_THAT(finish_runs(), IsEmpty());
  EXPECT_TRUE(listed().items(0).lacks_secrets());
  EXPECT_THAT(cover("db").trouble(), HasSubstr("`policy set nightly --secrets FILE`"));
  EXPECT_EQ(state::count_backups(f.sm.policies().tables()).policies_with_problems, 1U);
  EXPECT_EQ(execute("policy_set { policy { name: 'nightly' } secrets: 'hunter2' }").message(), "");
  run_controller();
  EXPECT_THAT(finish_runs(), ElementsAre("", "db")) << "the cluster state is backed up too";
}

TEST_F(policies, each_night_the_least_recently_tested_vm_is_tested_after_its_backup) {
  vm("a", 1);
  vm("b", 1);
  nightly("tests: true");
  at(day + 2 * hour);
  end(run_on(1));
  end(run_on(1));
  ASSERT_EQ(run_on(1).kind(), pb::Run::TEST);
  EXPECT_EQ(run_on(1).vm(), "a");
  fail(1);
  EXPECT_EQ(cover("a").untried().reason(), "the target is full");
  EXPECT_EQ(cover("a").standing(), pb::Cover::GOOD);
  at(2 * day + 2 * hour);
  EXPECT_THAT(finish_runs(), ElementsAre("a", "b", "test b"));
}

TEST_F(policies, a_hanging_backup_does_not_block_the_test_of_another_vm) {
  vm("a", 2);
  vm("b", 1);
  nightly("tests: true");
  for (const int night : {1, 2}) {  // the backup of VM "a" hangs
    at(night * day + 2 * hour);
    end(run_on(1));
  }
  EXPECT_EQ(run_on(1).kind(), pb::Run::TEST);
  EXPECT_EQ(run_on(1).vm(), "b");
}

TEST_F(policies, a_test_that_passes_on_one_target_hides_no_failure_on_another) {
  vm("db", 1);
  nightly("tests: true");
  create("offsite", "minute: 180 keep { last: 1 } url: '/u' tests: true", "s");
  const auto report_test = [&](const std::string& what) {
    const auto task = execute(
        "task_begin { task { node: 1 incarnation: 1 tenant: 'default' vm: 'db' "
        "kind: BACKUP_TEST } }");
    execute("backup_tested { task: " + std::to_string(task.index()) + " test { " + what + " } }");
  };
  for (const std::string verdict : {"FAILED", "PASSED"}) {
    at(day + (verdict == "FAILED" ? 2 : 3) * hour);
    end(run_on(1));
    report_test("verdict: " + verdict);
    EXPECT_THAT(finish_runs(), ElementsAre("test db"));
  }
  const auto failed = [&](int policy) { return listed().items(policy).counts().failed_tests(); };
  EXPECT_EQ(failed(0), 1U);
  EXPECT_EQ(failed(1), 0U);
  // A manual restore test counts for the target that holds the tested backup.
  report_test("verdict: PASSED taken_ms: " + std::to_string(new_year + day + 3 * hour));
  EXPECT_EQ(failed(0), 1U);
  report_test("verdict: PASSED taken_ms: " + std::to_string(new_year + day + 2 * hour));
  EXPECT_EQ(failed(0), 0U);
}

TEST_F(policies, a_target_is_pruned_every_seventh_night_and_fully_verified_in_thirty) {
  vm("db", 1);
  nightly();
  std::vector<int> pruned;
  std::set<std::uint32_t> subsets;
  for (int night = 1; night <= 30; ++night) {
    at(night * day + 2 * hour);
    const auto run = run_on(1);
    if (run.prunes()) pruned.push_back(night);
    subsets.insert(run.subset());
    f.clock_ms += hour;
    end(run, run.prunes() ? "pruned: true" : "");
  }
  EXPECT_THAT(pruned, ElementsAre(7, 14, 21, 28));
  EXPECT_EQ(subsets.size(), 30U);
}

TEST_F(policies, a_pause_resets_the_schedule_and_a_new_target_resets_the_status) {
  vm("db", 1);
  nightly();
  execute("policy_set { policy { name: 'nightly' paused: true } fields: 15 }");
  at(3 * day + 5 * hour);
  execute("policy_set { policy { name: 'nightly' } fields: 15 }");
  run_controller();
  EXPECT_THAT(finish_runs(), IsEmpty());
  at(4 * day + 2 * hour);
  EXPECT_THAT(finish_runs(), ElementsAre("db"));
  execute("policy_set { policy { name: 'nightly' url: '/u' } fields: 10 secrets: 's' }");
  run_controller();
  EXPECT_EQ(cover("db").standing(), pb::Cover::NEVER);
  EXPECT_EQ(listed().items(0).keep().days(), 7U);
}

TEST_F(policies, old_snapshots_expire_except_those_created_by_users_or_in_use) {
  vm("db", 1);
  const auto add = [&](const std::string& name, char hash) {
    ASSERT_EQ(execute("image_add { node: 1 image { name: '" + name + "' source { vm: 'db' vm_id: " +
                      std::to_string(f.vm("db").id()) + " } files { hash: '" +
                      std::string(32, hash) + "' disk_bytes: 1 format: 'raw' } } }")
                  .message(),
              "");
  };
  add("db@daily-20261231", 'x');
  create("daily", "action: SNAPSHOT keep { days: 2 }");
  for (int night = 1; night <= 5; ++night) {
    at(night * day);
    add(run_on(1).snapshot(), static_cast<char>('a' + night));
    if (night == 1)
      execute(
          "vm_create { spec { name: 'c' desired: DESIRED_STOPPED image: 'db@daily-20270102' } }");
    if (night == 3) add_node(1, 2);  // the node restarts after taking the snapshot
    end(run_on(1));
    EXPECT_EQ(run_on(1).id(), 0U);
  }
  for (const char hash : {'y', 'z'}) {  // manual runs: the second replaces the first
    execute("policy_run { name: 'daily' }");
    run_controller();
    add(run_on(1).snapshot(), hash);
    end(run_on(1));
  }
  execute("policy_delete: 'daily'");
  names left;
  const auto images = query("image_list {}");
  for (const auto& image : images.images().items()) left.push_back(image.name());
  EXPECT_THAT(left, ElementsAre("db@daily-20261231", "db@daily-20270102", "db@daily-20270105",
                                "db@daily-20270106", HasSubstr("db@daily-20270106-")));
}

TEST_F(policies, vms_start_and_stop_on_schedule_and_the_latest_missed_action_wins) {
  vm("desk", 1);
  create("morning", "action: START minute: 480 weekdays: 31");
  create("evening", "action: STOP minute: 1080 weekdays: 31");
  const auto is_on_at = [&](std::int64_t when) {
    at(when);
    return f.vm("desk").desired() == pb::DESIRED_RUNNING;
  };
  EXPECT_FALSE(is_on_at(18 * hour));
  EXPECT_EQ(f.vm("desk").events().rbegin()->who(), "policy evening");
  EXPECT_FALSE(is_on_at(day + 9 * hour)) << "Saturday";
  EXPECT_TRUE(is_on_at(3 * day + 8 * hour));
  EXPECT_FALSE(is_on_at(4 * day + 19 * hour));
  EXPECT_TRUE(is_on_at(6 * day + 9 * hour));
  f.act("desk", pb::VM_STOP);
  EXPECT_FALSE(is_on_at(6 * day + 10 * hour))
      << "a manual stop holds until the next scheduled action";
  EXPECT_THAT(events("policy.done"), Contains("policy evening: told 1 VM to stop"));
}

TEST_F(policies, during_a_planned_power_off_they_decide_only_what_starts_at_power_on) {
  ASSERT_EQ(execute("cluster_level { level: 4 }").message(), "");
  vm("desk", 1);
  create("morning", "action: START minute: 480");
  create("evening", "action: STOP minute: 1080");
  ASSERT_EQ(execute("power_off {}").message(), "");
  f.observe("desk", pb::PHASE_STOPPED);
  at(18 * hour);
  EXPECT_FALSE(f.vm("desk").has_after_power_on());
  at(day + 9 * hour);
  EXPECT_EQ(f.vm("desk").desired(), pb::DESIRED_STOPPED);
  ASSERT_EQ(execute("power_off { cancel: true }").message(), "");
  EXPECT_EQ(f.vm("desk").desired(), pb::DESIRED_RUNNING);
}

TEST_F(policies, a_vm_suspended_by_its_host_stays_suspended_overnight) {
  vm("desk", 1);
  create("morning", "action: START minute: 480");
  create("evening", "action: STOP minute: 1080");
  auto saved = f.vm_report_for("desk", pb::PHASE_STOPPED);
  saved.mutable_memory()->set_step(pb::MemoryReport::SAVED);
  f.report(1, saved);
  at(18 * hour);
  EXPECT_EQ(f.vm("desk").desired(), pb::DESIRED_STOPPED);
  at(day + 9 * hour);
  EXPECT_EQ(f.vm("desk").desired(), pb::DESIRED_RUNNING);
  EXPECT_EQ(f.vm("desk").suspension().step(), pb::Suspension::LOADING);
}

TEST_F(policies, an_entry_changes_a_bounded_number_of_vms_and_all_are_reached) {
  constexpr std::size_t count = state::vms_of_a_sweep_max + 44;
  for (std::size_t i = 0; i < count; ++i) vm("v" + std::to_string(i), i + 1 < count ? 1 : 2);
  nightly();
  at(day + 2 * hour);
  EXPECT_EQ(listed().items(0).counts().owed(), count);
  EXPECT_NE(run_on(2).id(), 0U) << "a VM beyond the first batch of the scan gets its run";
  const auto page = query("policy_show { name: 'nightly' limit: 299 }").policies();
  const auto rest =
      query("policy_show { name: 'nightly' after: '" + page.next() + "' }").policies();
  EXPECT_TRUE(page.truncated() && !rest.truncated());
  EXPECT_EQ(rest.items(0).covers(0).vm(), "v299");
  create("off", "action: STOP");
  execute("policy_run { name: 'off' }");
  EXPECT_EQ(f.apply_bytes(due_commands().at(0).text()).changed.vms.size(), 32U);
  run_controller();
  EXPECT_THAT(events("policy.done"), ElementsAre("policy off: told 300 VMs to stop"));
}

TEST_F(policies, rejects_invalid_policies_and_too_many_policies) {
  for (const auto* wrong :
       {"keep { days: 1 }", "url: '/t'", "action: STOP keep { days: 1 }",
        "action: STOP minute: 1440", "action: STOP weekdays: 128", "action: STOP tenant: 'A'",
        "action: STOP vms: '-'", "action: STOP limit_seconds: 1",
        "action: SNAPSHOT keep { days: 101 }", "action: SNAPSHOT keep { days: 1 } url: '/t'",
        "action: STOP labels { key: '\\033' }"})
    EXPECT_EQ(code_of(create("p", wrong)), errc::invalid_argument) << wrong;
  EXPECT_EQ(code_of(create(std::string(33, 'p'), "action: STOP")), errc::invalid_argument);
  for (std::size_t i = 0; i < state::policies_max; ++i)
    ASSERT_EQ(
        execute("policy_create { secrets: 's' policy { zone: 'UTC' keep { last: 1 } name: 'p" +
                std::to_string(i) + "' url: '/" + std::to_string(i) + "' } }")
            .message(),
        "");
  EXPECT_EQ(code_of(create("more", "action: STOP")), errc::quota_exceeded);
  EXPECT_EQ(
      code_of(execute("policy_set { policy { name: 'p0' url: '/x' } fields: 10 secrets: 's' }")),
      errc::quota_exceeded);
}

TEST_F(policies, quotas_reserve_policies_for_other_tenants_and_for_admins) {
  execute("access_set { name: 'ann' tenant: '*' role: ROLE_OPERATOR }");
  std::size_t created = 0;
  const auto adds = [&](std::size_t tenant, const std::string& who) {
    return execute("policy_create { policy { name: 'p" + std::to_string(created++) +
                   "' tenant: 't" + std::to_string(tenant) + "' zone: 'UTC' action: STOP } } " +
                   who)
        .message();
  };
  const std::string ann = "who { name: 'ann' }";
  for (std::size_t i = 0; i < state::policies_max - state::policies_for_admins; ++i)
    ASSERT_EQ(adds(i / state::policies_of_a_tenant_max, ann), "");
  EXPECT_THAT(adds(0, ann), HasSubstr("tenant 't0' has 10 policies; only an admin of all"));
  EXPECT_THAT(adds(99, ann), HasSubstr("the cluster has 80 policies; only an admin of all"));
  EXPECT_EQ(adds(0, ""), "");
}

TEST_F(policies, a_tenants_policy_covers_only_its_vms_and_is_hidden_from_other_tenants) {
  vm("web", 1, "tenant: 'shop'");
  vm("db", 2);
  nightly("tenant: 'shop'");
  create("all", "tenant: '*' minute: 600 keep { days: 1 } url: '/t'");
  at(day + 2 * hour);
  EXPECT_THAT(finish_runs(), ElementsAre("web"));
  execute("access_set { name: 'ann' tenant: 'shop' role: ROLE_OPERATOR }");
  execute("access_set { name: 'bob' tenant: 'crm' role: ROLE_ADMIN }");
  EXPECT_EQ(query("policy_list {} who { name: 'ann' }").policies().items_size(), 1);
  const auto seen = query("vm_show { tenant: 'shop' name: 'web' } who { name: 'ann' }").vm();
  EXPECT_EQ(seen.policies(0).url() + "," + seen.policies(1).url(), ",/t");
  EXPECT_EQ(code_of(query("policy_show { name: 'nightly' } who { name: 'bob' }")), errc::not_found);
  EXPECT_EQ(code_of(execute("policy_delete: 'nightly' who { name: 'bob' }")), errc::not_found);
  EXPECT_EQ(code_of(execute("policy_delete: 'nightly' who { name: 'ann' }")),
            errc::permission_denied);
}

}  // namespace
}  // namespace blixard::consensus::policy_tests
