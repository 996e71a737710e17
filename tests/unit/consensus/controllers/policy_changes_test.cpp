// Tests policies when things change around them: labels, VMs, targets and the clock.
#include <gmock/gmock.h>

#include "runtime/state/rules/data/policies.hpp"
#include "tests/unit/consensus/controllers/policy_fixture.hpp"

namespace blixard::consensus::policy_tests {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

struct policy_changes : policies {
  char next_hash = 'A';

  policy_changes() { level = limits::level; }

  void add_image(const std::string& fields, std::uint64_t node = 1) {
    ASSERT_EQ(execute("image_add { node: " + std::to_string(node) + " image { " + fields +
                      " files { hash: '" + std::string(32, next_hash++) +
                      "' disk_bytes: 1048576 format: 'raw' } } }")
                  .message(),
              "");
  }
  void create_rolling() {
    ASSERT_EQ(
        create("roll", "action: SNAPSHOT keep { last: 2 } labels { key: 'env' value: 'prod' }")
            .message(),
        "");
  }
  /// Lets the policy "roll" take a snapshot of "db". `meanwhile` is a command that precedes the
  /// end.
  void roll(const std::string& meanwhile = "") {
    execute("policy_run { name: 'roll' }");
    run_controller();
    const auto run = run_on(1);
    add_image("name: '" + run.snapshot() +
              "' source { vm: 'db' vm_id: " + std::to_string(run.vm_id()) + " }");
    if (!meanwhile.empty()) execute(meanwhile);
    end(run);
  }
  /// Returns the first byte of each image's hash, in the order in which they were added.
  std::string images_left() {
    std::string out;
    const auto all = query("image_list {}");
    for (const auto& image : all.images().items()) out += image.files(0).hash().front();
    std::ranges::sort(out);
    return out;
  }
  static constexpr const char* unlabel = "vm_set { name: 'db' without { labels { key: 'env' } } }";
  static constexpr const char* relabel =
      "vm_set { name: 'db' spec { labels { key: 'env' value: 'prod' } } }";
};

struct policy_update : policy_changes {
  policy_update() { level = 2; }
};

TEST_F(policy_changes, snapshots_expire_after_the_policy_has_lost_sight_of_their_vm) {
  vm("db", 1);
  add_image("name: 'db@roll-20261231' source { vm: 'db' vm_id: 1 }");  // taken by a user
  create_rolling();
  roll();
  roll(unlabel);
  execute(relabel);
  roll();
  EXPECT_EQ(images_left(), "ACD");

  execute("policy_delete: 'roll'");
  create_rolling();
  roll();
  EXPECT_EQ(images_left(), "ADE");

  for (const std::string vms : {"vms: 'web'", ""}) {
    execute("policy_set { policy { name: 'roll' " + vms + " } fields: 5 }");
    run_controller();
  }
  roll();
  EXPECT_EQ(images_left(), "AEF");

  f.act("db", pb::VM_DELETE);
  auto gone = f.vm_report_for("db", pb::PHASE_DELETING);
  gone.set_gone(true);
  f.report(1, gone);
  ASSERT_EQ(execute("vm_undelete { which { name: 'db' } }").message(), "");
  roll();
  EXPECT_EQ(images_left(), "AFG");
}

TEST_F(policy_update, snapshots_from_before_the_update_expire_too) {
  vm("db", 1);
  create_rolling();
  roll();
  roll();
  ASSERT_EQ(execute("cluster_level { level: 3 }").message(), "");
  execute(unlabel);
  execute(relabel);
  roll();
  EXPECT_EQ(images_left(), "BC");
}

TEST_F(policy_update, snapshots_from_before_a_recovery_expire_too) {
  vm("db", 1);
  create_rolling();
  roll();
  roll();
  f.sm.begin_cluster({.member = node_id{1}, .unix_ms = f.clock_ms, .others_are_off = true});
  add_node(1, 2);
  roll();
  EXPECT_EQ(images_left(), "BC");
}

TEST_F(policy_changes,
       a_vm_that_never_started_is_backed_up_from_its_image_and_a_blank_one_is_noted) {
  add_image("name: 'import-1' passing: true", 2);
  const std::string stopped = " desired: DESIRED_STOPPED labels { key: 'env' value: 'prod' } } }";
  ASSERT_EQ(execute("vm_create { spec { name: 'ledger' image: 'import-1'" + stopped).message(), "");
  ASSERT_EQ(execute("vm_create { spec { name: 'blank' disk_bytes: 1048576" + stopped).message(),
            "");
  nightly();
  at(day + 2 * hour);
  EXPECT_EQ(run_on(2).vm(), "ledger") << "node 2 has the image";
  EXPECT_THAT(finish_runs(), ElementsAre("ledger"));
  EXPECT_EQ(cover("blank").warning(), "skipped until the VM has used its disk");
  EXPECT_EQ(execute("policy_run { vm: 'ledger' }").message(), "");
}

TEST_F(policy_changes, a_run_records_the_backups_that_it_deleted_even_if_it_fails) {
  vm("db", 1);
  nightly();
  at(day + 2 * hour);
  end(run_on(1), "error: 3 expired { count: 1 taken_ms: 86400000 }");
  EXPECT_THAT(cover("db").expired().taken_ms(), ElementsAre(day));
  EXPECT_THAT(events("backup.delete"),
              ElementsAre("db: its backup from 1970-01-02 00:00:00Z was deleted by the retention "
                          "rules of policy nightly"));
  at(day + 3 * hour);
  end(run_on(1));
  EXPECT_FALSE(cover("db").has_expired());
}

TEST_F(policy_changes, no_policy_counts_the_backups_of_a_target_that_was_initialised_again) {
  vm("db", 1);
  nightly();
  create("other", "minute: 120 keep { last: 1 } url: '/t'");
  create("offsite", "minute: 120 keep { last: 1 } url: '/u'", "s");
  at(day + 2 * hour);
  finish_runs();
  ASSERT_EQ(execute("policy_set { policy { name: 'nightly' } emptied: true }").message(), "");
  run_controller();
  const auto all = listed();
  for (const auto& policy : all.items())
    EXPECT_EQ(policy.counts().good(), policy.name() == "offsite" ? 1U : 0U) << policy.name();
}

TEST_F(policy_changes, the_test_of_a_deleted_vm_does_not_count_for_a_new_vm_with_its_name) {
  nightly();
  const auto task = execute(
      "task_begin { task { node: 1 incarnation: 1 tenant: 'default' vm: 'db' kind: BACKUP_TEST } "
      "}");
  vm("db", 1);
  execute("backup_tested { task: " + std::to_string(task.index()) + " test { verdict: PASSED } }");
  EXPECT_FALSE(cover("db").has_test());
}

TEST_F(policy_changes, a_policy_without_effect_is_flagged_when_it_is_created) {
  vm("db", 1);
  const auto created = [&](const std::string& name, const std::string& more) {
    return create(name, more).policies().items(0);
  };
  EXPECT_TRUE(
      created("a", "action: STOP minute: 1 labels { key: 'evn' exists: true }").selects_none());
  const auto partly = created("b", "action: STOP vms: ['db', 'wbe']");
  EXPECT_FALSE(partly.selects_none());
  EXPECT_THAT(partly.unmatched_vms(), ElementsAre("wbe"));
  EXPECT_EQ(created("c", "action: START vms: 'db'").clashes_with(), "b");
  EXPECT_EQ(created("d", "action: START vms: 'db' minute: 5").clashes_with(), "");
  EXPECT_EQ(created("e", "action: START labels { key: 'env' value: 'prod' }").clashes_with(), "b");
  EXPECT_EQ(created("f", "action: START minute: 1").clashes_with(), "") << "a selects no VM";
  for (std::size_t i = 1; i < state::selection_scan_max; ++i)
    execute("vm_create { spec { name: 'v" + std::to_string(i) + "' desired: DESIRED_STOPPED } }");
  EXPECT_TRUE(listed().items(0).selects_none());
  vm("more", 1);
  EXPECT_FALSE(listed().items(0).selects_none()) << "a larger cluster is not searched";
}

TEST_F(policy_changes, starts_and_stops_keep_their_order_when_daylight_saving_changes) {
  vm("db", 1);
  // The names sort against the times.
  create("b-stop", "action: STOP");
  create("a-start", "action: START minute: 1");
  // The days of the two changes, at the moment of the change and after an outage over both times.
  for (const std::int64_t when : {86 * day + hour, 303 * day + 5 * hour, 450 * day + 5 * hour}) {
    at(when - 12 * hour);
    for (const auto* fields : {"name: 'b-stop' minute: 135", "name: 'a-start' minute: 165"})
      execute("policy_set { policy { zone: 'Europe/Berlin' " + std::string{fields} +
              " } fields: [6, 8] }");
    run_controller();
    at(when);
    const auto done = events("policy.done");
    ASSERT_GE(done.size(), 2U);
    EXPECT_THAT(done[done.size() - 2], HasSubstr("b-stop: told 1 VM"));
    EXPECT_THAT(done.back(), HasSubstr("a-start: told 1 VM"));
    EXPECT_EQ(f.vm("db").desired(), pb::DESIRED_RUNNING);
  }
}

TEST_F(policy_changes, a_policy_created_while_the_clock_was_hours_ahead_runs_the_first_night) {
  vm("db", 1);
  f.clock_ms = new_year + day + 3 * hour;
  nightly();
  at(13 * hour);
  EXPECT_THAT(finish_runs(), IsEmpty());
  at(day + 2 * hour);
  EXPECT_THAT(finish_runs(), ElementsAre("db"));
}

TEST_F(policy_changes, a_test_with_a_future_date_does_not_exempt_its_vm_from_tests) {
  vm("a", 1);
  vm("b", 1);
  nightly("tests: true");
  at(365 * day + 2 * hour);
  for (int backups = 0; backups < 2; ++backups) end(run_on(1));
  ASSERT_EQ(run_on(1).kind(), pb::Run::TEST);
  fail(1);
  at(day);
  at(day + 2 * hour);
  EXPECT_THAT(finish_runs(), ::testing::Contains("test a"));
}

struct check_shares : policies {
  check_shares() { level = 5; }
  /// Returns the part that each of three nights reads.
  std::string parts_read(const std::string& setting) {
    vm("db", 1);
    nightly(setting);
    std::string out;
    for (int night = 1; night <= 3; ++night) {
      at(night * day + 2 * hour);
      const auto run = run_on(1);
      out += std::to_string(run.subset()) + "/" + std::to_string(run.check_parts()) + " ";
      end(run, "");
    }
    return out;
  }
};

TEST_F(check_shares, the_parts_take_turns) {
  EXPECT_EQ(parts_read("check_parts: 2"), "1/2 2/2 1/2 ");
}

TEST_F(check_shares, none_reads_no_part) {
  EXPECT_EQ(parts_read("check_parts: 0"), "0/0 0/0 0/0 ");
}

TEST_F(check_shares, are_limited_and_only_for_backups) {
  for (const std::string setting :
       {"url: '/t' check_parts: 257", "action: SNAPSHOT check_parts: 2"})
    EXPECT_THAT(create("p", "keep { days: 7 } " + setting, "").message(),
                ::testing::HasSubstr("--check-share"));
}

struct check_shares_at_level_4 : check_shares {
  check_shares_at_level_4() { level = 4; }
};

TEST_F(check_shares_at_level_4, are_ignored) {
  EXPECT_EQ(parts_read("check_parts: 2"), "1/0 2/0 3/0 ");
}

struct intervals : policies {
  intervals() { level = 3; }
};

TEST_F(intervals, a_policy_runs_at_each_interval_but_tests_and_reads_the_repository_once_a_day) {
  vm("web", 1);
  nightly("every_minutes: 360 tests: true freeze_seconds: 300");
  EXPECT_EQ(listed().items(0).next_ms(), new_year + 14 * hour);
  at(14 * hour);
  EXPECT_NE(run_on(1).subset(), 0U);
  EXPECT_EQ(run_on(1).freeze_seconds(), 300U);
  EXPECT_TRUE(run_on(1).writes_layers());
  EXPECT_EQ(finish_runs(), (names{"web", "test web"}));
  at(20 * hour - 1);
  EXPECT_EQ(finish_runs(), names{});
  at(20 * hour);
  EXPECT_EQ(run_on(1).subset(), 0U);
  end(run_on(1), "read_bytes: 5 why_full: 'its disk has grown'");
  EXPECT_EQ(finish_runs(), names{});
  EXPECT_EQ(cover("web").read_bytes(), 5U);
  EXPECT_TRUE(
      events("backup.done").back().ends_with("all data was read, because its disk has grown"));
  at(day + 9 * hour);  // the run at 02:00 was missed
  EXPECT_EQ(finish_runs(), (names{"web", "test web"}));
  EXPECT_EQ(events("policy.due").size(), 2U);
}

TEST_F(intervals, must_divide_a_day_and_are_only_for_backups_and_snapshots) {
  for (const auto* bad :
       {"action: SNAPSHOT keep { last: 1 } every_minutes: 7", "action: STOP every_minutes: 60",
        "action: SNAPSHOT keep { last: 1 } freeze_seconds: 3601"})
    EXPECT_EQ(state::testing::code_of(create("bad", bad)), errc::invalid_argument) << bad;
}

TEST_F(policies, an_interval_is_ignored_while_some_nodes_do_not_know_it) {
  vm("web", 1);
  nightly("every_minutes: 360");
  EXPECT_EQ(listed().items(0).every_minutes(), 0U);
  at(day + 2 * hour);
  EXPECT_FALSE(run_on(1).writes_layers());
}

}  // namespace
}  // namespace blixard::consensus::policy_tests
