// Tests that scheduled work which was refused, skipped or could not begin shows its reason and is a
// problem until it succeeds, and which VMs are a problem for lack of a backup policy.
#include <gmock/gmock.h>

#include "runtime/state/rules/cluster/problems.hpp"
#include "tests/unit/consensus/controllers/policy_fixture.hpp"

namespace blixard::consensus::policy_tests {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::SizeIs;
using ::testing::StartsWith;

struct skipped_work : policies {
  skipped_work() { level = limits::level; }

  state::problem_input input() { return {f.sm.contents(), {.now_ms = f.clock_ms}}; }
  static std::vector<pb::Alert> alerts(const state::problem_input& in, const std::string& kind) {
    std::vector<pb::Alert> out;
    for (const auto found = state::find_problems(in); const auto& [key, one] : found.all)
      if (one.kind() == kind) out.push_back(one);
    return out;
  }
  names problems(const std::string& kind = "policy.skipped") {
    names out;
    for (const auto& one : alerts(input(), kind)) out.push_back(one.text());
    return out;
  }
  void must(const std::string& command) {
    ASSERT_EQ(execute(command).message(), "");
    run_controller();
  }
  /// Lets the policy `morning` try to start the VM `db`, for which the two nodes have no memory.
  void skip_a_start() {
    const auto large = "memory_bytes: " + std::to_string(3000 * state::testing::GiB);
    vm("db", 0, large + " desired: DESIRED_STOPPED");
    vm("hog", 1, large);
    vm("pig", 2, large);
    ASSERT_EQ(create("morning", "action: START minute: 420 vms: 'db'").message(), "");
    at(31 * hour);
    ASSERT_THAT(events("policy.skipped"), SizeIs(1));
  }
};

struct skipped_work_at_level_5 : skipped_work {
  skipped_work_at_level_5() { level = 5; }
};

TEST_F(skipped_work, a_test_that_was_not_tried_is_a_problem_while_the_policy_tests) {
  replicated_vm("db");
  nightly("tests: true expect: 'is up'");
  at(26 * hour);
  end(run_on(1));
  ASSERT_EQ(run_on(1).kind(), pb::Run::TEST);
  fail(1);
  EXPECT_EQ(cover("db").trouble(), "the backup could not be tested: the target is full");
  EXPECT_THAT(listed().items(0).covers(), SizeIs(1));
  EXPECT_THAT(problems(), ElementsAre("the backup of VM db by policy nightly could not be tested: "
                                      "the target is full"));
  EXPECT_THAT(alerts(input(), "policy.skipped").at(0).fix(),
              HasSubstr("`backup test db --expect 'is up'`"));
  must("policy_set { fields: 12 policy { name: 'nightly' } }");
  EXPECT_THAT(problems(), IsEmpty());
  EXPECT_EQ(cover("db").trouble(), "");
}

TEST_F(skipped_work, a_run_that_no_node_can_begin_is_a_problem_until_one_can) {
  replicated_vm("db");
  add_node(3);
  nightly();
  f.node_down(2);
  f.node_down(1);
  EXPECT_THAT(problems(), IsEmpty()) << "nothing is due yet";
  at(26 * hour);
  EXPECT_THAT(problems(), ElementsAre("the backup of VM db by policy nightly cannot begin: no node "
                                      "with an in-sync replica of its disk is up"));
  add_node(1, 2);
  run_controller();
  EXPECT_THAT(finish_runs(), ElementsAre("db"));
  EXPECT_THAT(problems(), IsEmpty());
}

TEST_F(skipped_work, a_date_that_the_leader_does_not_begin_is_a_problem_after_an_hour) {
  replicated_vm("db");
  nightly();
  f.clock_ms = new_year + 27 * hour;
  EXPECT_THAT(problems(), IsEmpty());
  ++f.clock_ms;
  EXPECT_THAT(problems(), ElementsAre(StartsWith("the leader has not begun the run of policy")));
  run_controller();
  EXPECT_THAT(problems(), IsEmpty());
}

TEST_F(skipped_work, backups_that_always_need_a_retry_warn_that_nothing_is_pruned) {
  replicated_vm("db");
  nightly();
  for (int date = 1; date <= 20; ++date) {
    EXPECT_EQ(cover("db").warning(), "") << date;
    at(date * day + 2 * hour);
    fail(1);
    at(date * day + 3 * hour);
    end(run_on(1));
  }
  EXPECT_THAT(cover("db").warning(), HasSubstr("has not been reclaimed since 2027-01-01"));
  EXPECT_THAT(problems("policy.broken"), ElementsAre(HasSubstr("has not been reclaimed")));
  must("policy_run { name: 'nightly' }");
  ASSERT_TRUE(run_on(1).prunes());
  end(run_on(1), "pruned: true");
  EXPECT_THAT(problems("policy.broken"), IsEmpty());
}

TEST_F(skipped_work, a_refused_start_is_a_problem_until_the_next_run_succeeds) {
  skip_a_start();
  const std::string why = "not started by policy morning: no node can take it";
  EXPECT_EQ(cover("db").trouble(), why);
  EXPECT_THAT(query("policy_show { name: 'morning' }").policies().items(0).covers(), SizeIs(1));
  add_node(3);
  EXPECT_THAT(problems(), ElementsAre("VM db was " + why));
  at(55 * hour);
  EXPECT_EQ(f.vm("db").desired(), pb::DESIRED_RUNNING);
  EXPECT_THAT(problems(), IsEmpty());
}

TEST_F(skipped_work, a_refused_start_is_forgotten_once_a_user_has_started_the_vm) {
  skip_a_start();
  add_node(3);
  ASSERT_THAT(problems(), SizeIs(1));
  must("vm_action { name: 'db' action: VM_START }");
  must("vm_action { name: 'db' action: VM_STOP }");
  EXPECT_THAT(problems(), IsEmpty());
}

TEST_F(skipped_work, a_refused_start_is_forgotten_once_the_policy_leaves_the_vm_out) {
  skip_a_start();
  must("policy_set { fields: 6 policy { name: 'morning' minute: 421 } }");
  EXPECT_THAT(problems(), SizeIs(1));
  must("policy_set { fields: 5 policy { name: 'morning' vms: 'hog' } }");
  EXPECT_THAT(problems(), IsEmpty());
}

TEST_F(skipped_work_at_level_5, a_refused_start_leaves_no_row_that_an_older_member_would_lack) {
  skip_a_start();
  EXPECT_THAT(query("policy_show { name: 'morning' }").policies().items(0).covers(), IsEmpty());
}

TEST_F(skipped_work, starts_and_stops_that_find_no_vm_or_oppose_each_other_are_problems) {
  create("morning", "action: START minute: 420 vms: 'db'");
  EXPECT_THAT(problems("policy.broken"), ElementsAre("policy morning matches no VM named db"));
  vm("db", 1);
  EXPECT_THAT(problems("policy.broken"), IsEmpty());
  create("evening", "action: STOP minute: 420");
  EXPECT_THAT(problems("policy.broken"), ElementsAre(HasSubstr("start and stop the same VMs")));
}

TEST_F(skipped_work, policies_for_namesakes_in_two_tenants_do_not_oppose_each_other) {
  vm("web", 1, "tenant: 'a' labels { key: 'k' value: 'x' }");
  vm("web", 1, "tenant: 'b' labels { key: 'k' value: 'y' }");
  must(
      "policy_create { policy { name: 'up' tenant: '*' action: START minute: 420 zone: 'UTC' "
      "labels { key: 'k' value: 'x' } } }");
  must(
      "policy_create { policy { name: 'down' tenant: '*' action: STOP minute: 420 zone: 'UTC' "
      "labels { key: 'k' value: 'y' } } }");
  EXPECT_THAT(problems("policy.broken"), IsEmpty());
  must("policy_set { policy { name: 'up' paused: true } fields: 15 }");
  EXPECT_THAT(problems("policy.paused"), ElementsAre("policy up is paused"));
}

TEST_F(skipped_work, policies_of_one_name_in_two_tenants_run_and_fail_by_themselves) {
  vm("web", 1, "tenant: 'a'");
  vm("db", 2, "tenant: 'b'");
  for (const auto& [node, id] : {std::pair{"1", "1"}, std::pair{"2", "2"}})
    must(std::string{"copies_change { what: OPEN generation: 1 node: "} + node + " vm: " + id +
         " }");
  for (const std::string tenant : {"a", "b"})
    must(
        "policy_create { policy { name: 'nightly' action: SNAPSHOT minute: 120 zone: 'UTC' "
        "keep { days: 7 } tenant: '" +
        tenant + "' } }");
  at(26 * hour);
  EXPECT_EQ(run_on(1).snapshot(), "a/web@nightly-20270102");
  EXPECT_EQ(run_on(2).snapshot(), "b/db@nightly-20270102");
  fail(1);
  const auto both = listed();
  ASSERT_THAT(both.items(), SizeIs(2));
  EXPECT_EQ(both.items(0).counts().failing(), 1U);
  EXPECT_EQ(both.items(1).counts().failing(), 0U);
  must("tenant: 'a' policy_delete: 'nightly'");
  EXPECT_FALSE(run_on(2).cancelled());
  EXPECT_EQ(query("policy_show { name: 'nightly' }").policies().items(0).covers(0).vm(), "db");
}

TEST_F(skipped_work, a_paused_policy_protects_a_vm_for_a_day_after_its_last_backup) {
  replicated_vm("db");
  nightly();
  at(26 * hour);
  ASSERT_THAT(finish_runs(), ElementsAre("db"));
  must("policy_set { policy { name: 'nightly' paused: true } fields: 15 }");
  f.clock_ms = cover("db").good_ms() + day - 1;
  EXPECT_THAT(problems("backup.missing"), IsEmpty());
  ++f.clock_ms;
  EXPECT_THAT(problems("backup.missing"), ElementsAre("no policy backs up db"));
}

TEST_F(skipped_work, a_disk_without_backups_is_a_problem_once_it_has_been_detached_for_a_day) {
  replicated_vm("db");
  nightly();
  must("vm_action { name: 'db' action: VM_STOP }");
  f.observe("db", pb::PHASE_STOPPED);
  must("disk_create { name: 'blank' bytes: 512 }");
  must("disk_detach { name: 'db' }");
  f.clock_ms = query("disk_show { name: 'db' }").disks().items(0).since_ms() + day - 1;
  EXPECT_THAT(problems("backup.missing"), IsEmpty());
  ++f.clock_ms;
  EXPECT_THAT(problems("backup.missing"), ElementsAre("no policy backs up disk db"));
  EXPECT_THAT(alerts(input(), "backup.missing").at(0).fix(), HasSubstr("disk set db --backup off"));
  must("disk_set { name: 'db' skips_backup: true }");
  EXPECT_THAT(problems("backup.missing"), IsEmpty());
  must("disk_set { name: 'db' skips_backup: false }");
  must("policy_set { policy { name: 'nightly' } fields: [4, 5] }");
  EXPECT_THAT(problems("backup.missing"), IsEmpty());
}

TEST_F(skipped_work, a_verification_is_a_problem_once_it_is_a_week_overdue) {
  replicated_vm("db");
  vm("single", 1);
  f.clock_ms = f.vm("db").created_ms() + 37 * day;
  EXPECT_THAT(problems("disk.unverified"), IsEmpty());
  ++f.clock_ms;
  EXPECT_THAT(problems("disk.unverified"),
              ElementsAre("the verification of db is overdue: db waits for its nodes to finish "
                          "other verifications"));
  must("disk_verify { name: 'db' }");
  EXPECT_THAT(problems("disk.unverified"), IsEmpty()) << "its first verification is running";
  must("disk_verify { name: 'db' abort: true }");
  EXPECT_THAT(problems("disk.unverified"), ElementsAre(HasSubstr("verification aborted")));
  must("disk_verify { name: 'db' }");
  f.clock_ms += 8 * day;
  EXPECT_THAT(problems("disk.unverified"), ElementsAre(HasSubstr("does not end")));
  auto turned_off = input();
  turned_off.verify_every_seconds = 0;
  EXPECT_THAT(alerts(turned_off, "disk.unverified"), IsEmpty());
  must("copies_change { what: VERIFY node: 1 vm: " + std::to_string(f.vm("db").id()) +
       " verified { id: " + std::to_string(f.vm("db").verifying().id()) +
       " copies { node: 2 } } }");
  EXPECT_THAT(problems("disk.unverified"), IsEmpty());
}

TEST_F(skipped_work, a_vm_with_data_needs_a_backup_policy_or_the_label_after_a_day) {
  replicated_vm("db");
  vm("blank", 0, "desired: DESIRED_STOPPED");
  vm("cache", 1, "labels { key: 'backup' value: 'none' }");
  vm("files", 1, "labels { key: 'backup' value: 'daily' }");
  create("daily", "action: SNAPSHOT keep { days: 1 }");
  f.clock_ms = f.vm("db").created_ms() + day - 1;
  EXPECT_THAT(problems("backup.missing"), IsEmpty());
  f.clock_ms += hour;
  ASSERT_THAT(problems("backup.missing"), ElementsAre("no policy backs up db, files"));
  const auto problem = alerts(input(), "backup.missing")[0];
  EXPECT_EQ(problem.severity(), pb::SEVERITY_WARNING);
  EXPECT_THAT(problem.fix(), HasSubstr("`policy create NAME --all --to URL --secrets FILE`"));
  EXPECT_THAT(problem.fix(), HasSubstr("`vm set db --label backup=none`"));
  EXPECT_EQ(listed().vms_without_backups(), 3U);
  nightly();
  EXPECT_THAT(problems("backup.missing"), IsEmpty());
}

TEST_F(skipped_work, many_vms_without_a_backup_policy_are_one_short_problem) {
  for (int i = 0; i < 300; ++i) vm("vm-" + std::to_string(i), 1, "memory_bytes: 16777216");
  f.clock_ms += 2 * day;
  EXPECT_THAT(problems("backup.missing"), ElementsAre(::testing::EndsWith(" and 295 more")));
}

}  // namespace
}  // namespace blixard::consensus::policy_tests
