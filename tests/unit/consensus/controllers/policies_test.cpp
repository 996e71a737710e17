// Claims about policies: the state's rules, driven by the leader's own requests and clock.
#include "runtime/state/rules/data/policies.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <fstream>
#include <iterator>
#include <set>
#include <string>
#include <vector>

#include "messages/proto.hpp"
#include "runtime/consensus/controllers/policy_controller.hpp"
#include "runtime/state/rules/data/backup_view.hpp"
#include "runtime/state/rules/data/policy_view.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::consensus {
namespace {

using state::testing::code_of;
using state::testing::fixture;
using state::testing::from_text;
using ::testing::Contains;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::Not;
using names = std::vector<std::string>;

constexpr std::int64_t minute = 60'000;
constexpr std::int64_t hour = 60 * minute;
constexpr std::int64_t day = 24 * hour;
constexpr std::int64_t new_year = 1'798'761'600'000;  // Friday, 2027-01-01 00:00 UTC

TEST(backup_view, is_the_page_that_the_alerts_are_tested_with) {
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

// ---------------------------------------------------------------- the state and its leader

struct policies : ::testing::Test {
  fixture f;
  policy_controller leader;
  std::uint64_t now_ns = 0;

  void SetUp() override {
    f.clock_ms = new_year + 12 * hour;
    come(1);
    ASSERT_EQ(does("cluster_level { level: 2 }").message(), "");
    come(2);
  }
  void TearDown() override {
    EXPECT_EQ(f.sm.digest(), f.sm.digest_from_scratch());
    const auto before = listed().SerializeAsString();
    ASSERT_TRUE(f.sm.load(f.sm.view().encode({}).bytes()));
    EXPECT_EQ(listed().SerializeAsString(), before) << "what is derived is made anew";
  }

  void come(std::uint64_t id, std::uint64_t incarnation = 1) {
    auto n = fixture::node_of(id, 4096, 4096 * state::testing::GiB);
    n.set_level(limits::level);
    n.set_incarnation(incarnation);
    ASSERT_EQ(f.register_node(n).message(), "");
  }
  pb::Answer does(const std::string& text) { return f.run(from_text<pb::Command>(text)); }
  pb::Answer asks(const std::string& text) { return f.ask(from_text<pb::Query>(text)); }
  void vm(const std::string& name, std::uint64_t node, const std::string& more = "") {
    ASSERT_EQ(does("vm_create { spec { name: '" + name + "' disk_bytes: 1048576 " + more +
                   " labels { key: 'env' value: 'prod' } } decision { node: " +
                   std::to_string(node) + " } }")
                  .message(),
              "");
  }
  /// It runs on node 1, and node 2 has a good copy of its disk.
  void copied_vm(const std::string& name) {
    vm(name, 1, "copies: 2");
    for (const std::string what : {"OPEN", "IN_SYNC copy: 2 stamped: 2"})
      ASSERT_EQ(does("copies_change { node: 1 stamped: 1 what: " + what +
                     " vm: " + std::to_string(f.vm(name).id()) +
                     " generation: " + std::to_string(f.vm(name).copies_generation()) + " }")
                    .message(),
                "");
    f.observe(name, pb::PHASE_RUNNING);
  }
  pb::Answer create(const std::string& name, const std::string& more,
                    const std::string& secrets = "") {
    auto a = does("policy_create { policy { name: '" + name + "' zone: 'UTC' " + more +
                  " } secrets: '" + secrets + "' }");
    lead();
    return a;
  }
  void nightly(const std::string& more = "") {
    ASSERT_EQ(
        create("nightly",
               "minute: 120 keep { days: 7 } url: '/t' labels { key: 'env' value: 'prod' } " + more,
               "RESTIC_PASSWORD=hunter2")
            .message(),
        "");
  }

  std::vector<slice> look() { return leader.due(f.sm, f.clock_ms, now_ns += 1'000'000'000); }
  /// Each request arrives twice.
  void lead() {
    for (int quiet = 0; quiet < 3;) {
      const auto all = look();
      quiet = all.empty() ? quiet + 1 : 0;
      for (const auto& command : all)
        for (int i = 0; i < 2; ++i) f.apply_bytes(command.text());
    }
  }
  void at(std::int64_t since_new_year) {
    f.clock_ms = new_year + since_new_year;
    lead();
  }
  pb::Run run_on(std::uint64_t node) {
    const auto* run = f.sm.policies().run_on(node_id{node});
    return run == nullptr ? pb::Run{} : *run;
  }
  pb::Answer end(const pb::Run& run, const std::string& more = "") {
    auto a = does("run_end { id: " + std::to_string(run.id()) +
                  " node: " + std::to_string(run.node()) + " " + more + " }");
    lead();
    return a;
  }
  void fail(std::uint64_t node) { end(run_on(node), "error: 3 said: 'the target is full'"); }
  /// All runs end well, one after the other. Returns their VMs.
  names work() {
    names out;
    for (std::uint64_t node = 1; node <= 8; ++node)
      if (const auto run = run_on(node); run.id() != 0) {
        out.push_back((run.kind() == pb::Run::TEST ? "test " : "") + run.vm());
        f.clock_ms += 1000;
        end(run);
        node = 0;
      }
    return out;
  }

  pb::PolicyItems listed() { return asks("policy_list {}").policies(); }
  pb::Cover cover(const std::string& name) {
    const auto shown = asks("vm_show { name: '" + name + "' }").vm();
    return shown.policies().empty() ? pb::Cover{} : shown.policies(0);
  }
  names events(const std::string& kind) {
    names out;
    const auto all = asks("event_list { kinds: '" + kind + "' }");
    for (const auto& e : all.events().items()) out.push_back(e.text());
    return out;
  }
  std::string series() { return state::backup_view::of(f.sm.policies()).exposition(); }
};

TEST_F(policies, each_vm_with_the_label_has_one_backup_a_night_from_the_next_night_on) {
  vm("web", 1);
  vm("db", 2);
  ASSERT_EQ(does("vm_create { spec { name: 'toy' disk_bytes: 1048576 } }").message(), "");
  nightly();
  EXPECT_THAT(work(), IsEmpty());
  EXPECT_EQ(listed().items(0).counts().never(), 2U);
  EXPECT_EQ(listed().items(0).next_ms(), new_year + day + 2 * hour);
  at(day + 2 * hour - 1);
  EXPECT_THAT(work(), IsEmpty());
  at(day + 2 * hour);
  EXPECT_EQ(run_on(1).date(), 20270102U);
  EXPECT_EQ(asks("task_list { only_jobs: true }").tasks().items(0).by(), "policy nightly");
  EXPECT_THAT(work(), ElementsAre("web", "db"));
  EXPECT_EQ(asks("task_list { only_jobs: true }").tasks().items_size(), 0);
  leader = {};  // another one
  at(day + 23 * hour);
  EXPECT_THAT(work(), IsEmpty());
  EXPECT_EQ(listed().items(0).counts().good(), 2U);
  at(2 * day + 2 * hour);
  EXPECT_THAT(work(), ElementsAre("web", "db"));
  EXPECT_EQ(events("backup.done").size(), 4U);
}

TEST_F(policies, a_node_has_one_run_and_a_target_four_and_the_oldest_good_backup_is_first) {
  for (std::uint64_t node = 3; node <= 6; ++node) come(node);
  for (std::uint64_t node = 1; node <= 6; ++node) vm("a" + std::to_string(node), node);
  nightly();
  at(day + 2 * hour);
  std::size_t busy = 0;
  for (std::uint64_t node = 1; node <= 6; ++node) busy += run_on(node).id() != 0 ? 1 : 0;
  EXPECT_EQ(busy, 4U);
  EXPECT_EQ(work().size(), 6U);
  vm("new", 1);
  EXPECT_THAT(work(), IsEmpty()) << "not in the middle of the day";
  at(2 * day + 2 * hour);
  EXPECT_EQ(run_on(1).vm(), "new");
  EXPECT_EQ(run_on(6).id(), 0U);
  end(run_on(1));
  EXPECT_EQ(run_on(1).vm(), "a1");
}

TEST_F(policies, a_failure_is_tried_again_after_5_15_and_45_minutes_and_the_next_night_it_is_late) {
  vm("db", 1);
  nightly();
  at(day + 2 * hour);
  std::int64_t now = day + 2 * hour;
  for (const std::int64_t pause : {5 * minute, 15 * minute, 45 * minute}) {
    fail(1);
    EXPECT_EQ(series(), "") << "nobody is woken while attempts are left";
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
  EXPECT_EQ(events("backup.failed").front(),
            "db: its backup by policy nightly has failed: the target is full (attempt 1; the next "
            "one in 5 min)");
  EXPECT_THAT(series(), HasSubstr("blixard_vm_backup_missing_since_timestamp_seconds{tenant="
                                  "\"default\",vm=\"db\",policy=\"nightly\"} 1798804800\n"));
  at(2 * day + 2 * hour);
  EXPECT_EQ(cover("db").late_ms(), f.clock_ms);
  EXPECT_EQ(state::count_backups(f.sm.policies().tables()).vms.late(), 1U);
  EXPECT_THAT(events("backup.late"),
              ElementsAre("db: its backup by policy nightly is late: there is no good one yet"));
  EXPECT_THAT(work(), ElementsAre("db"));
  EXPECT_EQ(cover("db").standing(), pb::Cover::GOOD);
  EXPECT_THAT(series(), Not(HasSubstr("missing")));
}

TEST_F(policies, a_run_ends_with_its_node_and_the_word_of_that_attempt_is_refused) {
  copied_vm("db");
  nightly();
  at(day + 2 * hour);
  const auto first = run_on(1);
  come(1, 2);
  lead();
  const auto second = run_on(1);
  EXPECT_EQ(second.attempt(), 2U);
  EXPECT_EQ(code_of(end(first)), errc::conflict);
  f.node_down(1, 2);
  lead();
  EXPECT_EQ(code_of(end(second)), errc::conflict);
  EXPECT_EQ(cover("db").good_id(), 0U);
  EXPECT_EQ(run_on(2).attempt(), 3U) << "from the other copy";
  f.node_down(2);
  lead();
  EXPECT_EQ(cover("db").trouble(), "no node with a good copy of its disk is up");
  come(2, 2);
  lead();
  EXPECT_THAT(work(), ElementsAre("db"));
}

TEST_F(policies, a_run_that_has_used_up_its_time_is_the_last_of_its_date_and_the_last_in_line) {
  vm("a", 1);
  vm("b", 1);
  nightly();
  at(day + 2 * hour);
  EXPECT_EQ(run_on(1).limit_seconds(), 12 * 3600U);
  end(run_on(1), "error: 3 overdue: true");
  EXPECT_THAT(cover("a").trouble(), HasSubstr("it was ended at its time limit of 12h"));
  at(day + 20 * hour);
  EXPECT_THAT(work(), ElementsAre("b"));
  does("policy_set { policy { name: 'nightly' limit_seconds: 60 } fields: 16 }");
  at(2 * day + 2 * hour);
  EXPECT_EQ(run_on(1).limit_seconds(), 60U);
  EXPECT_THAT(work(), ElementsAre("b", "a"));
}

TEST_F(policies, missed_nights_are_made_up_for_once) {
  vm("db", 1);
  nightly();
  at(5 * day + 15 * hour);
  EXPECT_EQ(run_on(1).date(), 20270106U);
  EXPECT_THAT(work(), ElementsAre("db"));
  EXPECT_THAT(events("policy.due"),
              ElementsAre("policy nightly: is due for 2027-01-06, after it has missed 4 dates"));
}

TEST_F(policies, neither_change_of_the_clocks_skips_or_doubles_a_night) {
  vm("db", 1);
  nightly();
  for (const std::int64_t first_day : {84, 301}) {  // two days before each
    at(first_day * day + 12 * hour);
    does(
        "policy_set { policy { name: 'nightly' zone: 'Europe/Berlin' minute: 150 } fields: [6, 8] "
        "}");
    work();
    std::vector<std::uint32_t> dates;
    for (std::int64_t t = 0; t < 3 * day; t += 20 * minute) {
      at(first_day * day + 12 * hour + t);
      if (run_on(1).id() != 0) dates.push_back(run_on(1).date() % 10000);
      work();
    }
    EXPECT_EQ(dates, first_day == 84 ? std::vector({327U, 328U, 329U})
                                     : std::vector({1030U, 1031U, 1101U}));
  }
}

TEST_F(policies, a_clock_that_goes_back_repeats_no_night_and_one_that_was_far_ahead_stops_none) {
  vm("db", 1);
  nightly();
  at(day + 3 * hour);
  EXPECT_THAT(work(), ElementsAre("db"));
  at(day + 1 * hour);
  at(day + 3 * hour);
  EXPECT_THAT(work(), IsEmpty());
  at(3650 * day + 3 * hour);
  fail(1);
  at(day + 4 * hour);
  EXPECT_EQ(events("policy.clock").size(), 1U);
  EXPECT_EQ(run_on(1).date(), 20270102U) << "the next attempt does not wait for ten years";
  work();
  at(2 * day + 2 * hour);
  EXPECT_THAT(work(), ElementsAre("db"));
}

TEST_F(policies, a_run_goes_to_its_end_when_its_vm_goes_or_loses_its_label_and_none_follows) {
  for (const auto* name : {"a", "b"}) vm(name, 1);
  vm("c", 2);
  nightly();
  at(day + 2 * hour);
  for (const std::string name : {"a", "b"})
    ASSERT_EQ(does("vm_set { name: '" + name + "' without { labels { key: 'env' } } }").error(),
              0U);
  f.act("c", pb::VM_DELETE);
  EXPECT_FALSE(f.sm.policies().is_cancelled(run_on(2)));
  EXPECT_THAT(work(), ElementsAre("a", "c"));
  EXPECT_EQ(listed().items(0).counts().ByteSizeLong(), 0U);
  does("vm_set { name: 'b' spec { labels { key: 'env' value: 'prod' } } }");
  EXPECT_EQ(cover("b").policy(), "nightly");
}

TEST_F(policies, two_policies_take_turns_at_a_vm_also_while_it_changes_its_node) {
  copied_vm("db");
  nightly();
  create("offsite", "minute: 120 keep { last: 1 } url: '/u'", "s");
  at(day + 2 * hour);
  ASSERT_EQ(does("vm_move { name: 'db' to: 2 }").message(), "");
  f.observe("db", pb::PHASE_STOPPED);
  ASSERT_EQ(f.vm("db").node(), 2U) << f.vm("db").DebugString();
  lead();
  EXPECT_EQ(run_on(2).id(), 0U);
  end(run_on(1));
  EXPECT_EQ(run_on(2).policy(), "offsite");
}

TEST_F(policies, a_run_that_fails_behind_its_vm_follows_it_at_once) {
  copied_vm("db");
  nightly();
  at(day + 2 * hour);
  ASSERT_EQ(does("vm_move { name: 'db' to: 2 }").message(), "");
  f.observe("db", pb::PHASE_STOPPED);
  fail(1);
  EXPECT_EQ(run_on(2).attempt(), 2U);
  fail(2);
  EXPECT_EQ(run_on(2).id(), 0U) << "this failure is not for the move";
}

TEST_F(policies, a_run_that_is_asked_for_begins_behind_the_command_and_has_one_attempt) {
  vm("db", 1);
  EXPECT_EQ(does("policy_run { vm: 'db' }").message(), "no policy backs up VM 'db'");
  nightly();
  does("policy_run { vm: 'db' }");
  lead();
  const auto asked = does("policy_run { vm: 'db' }").index();
  end(run_on(1), "bytes: 7");
  EXPECT_LT(cover("db").ended_id(), asked);
  fail(1);
  EXPECT_GT(cover("db").ended_id(), asked);
  at(20 * hour);
  EXPECT_THAT(work(), IsEmpty());
  EXPECT_EQ(cover("db").bytes(), 7U);
}

TEST_F(policies, a_run_that_is_asked_for_begins_again_once_when_its_node_is_lost) {
  vm("db", 1);
  nightly();
  const auto asked = does("policy_run { vm: 'db' }").index();
  lead();
  come(1, 2);
  lead();
  EXPECT_GT(run_on(1).id(), cover("db").ended_id());
  EXPECT_EQ(cover("db").asked(), asked) << "by this `backup run` knows that it has to wait";
  come(1, 3);
  lead();
  EXPECT_EQ(run_on(1).id(), 0U);
  EXPECT_EQ(cover("db").asked(), 0U);
}

TEST_F(policies, a_cancelled_run_holds_its_place_until_its_node_has_stopped) {
  vm("db", 1);
  nightly();
  at(day + 2 * hour);
  does("task_cancel: " + std::to_string(run_on(1).id()));
  EXPECT_TRUE(f.sm.policies().is_cancelled(run_on(1)));
  fail(1);
  at(day + 5 * hour);
  EXPECT_EQ(run_on(1).id(), 0U);
  at(2 * day + 2 * hour);
  EXPECT_EQ(code_of(does("policy_forget: '/t'")), errc::invalid_state);
  does("policy_delete: 'nightly'");
  EXPECT_TRUE(f.sm.policies().is_cancelled(run_on(1)));
  nightly();
  end(run_on(1));
  EXPECT_EQ(cover("db").good_id(), 0U) << "it was of the former policy";
}

TEST_F(policies, secrets_outlive_their_policy_until_somebody_forgets_them) {
  nightly();
  does("policy_delete: 'nightly'");
  EXPECT_THAT(listed().idle_targets(), ElementsAre("/t"));
  EXPECT_EQ(f.sm.policies().target("/t")->secrets(), "RESTIC_PASSWORD=hunter2");
  EXPECT_EQ(code_of(does("policy_forget: '/t'")), errc::ok);
  EXPECT_EQ(create("again", "keep { days: 1 } url: '/t'").hint(), "add --secrets FILE");
}

TEST_F(policies, no_answer_event_or_backup_has_a_secret_and_a_restored_policy_waits_for_it) {
  vm("db", 1);
  const std::string with_id =
      "client: 'c' seq: 1 policy_create { policy { name: 'nightly' zone: "
      "'UTC' keep { days: 1 } url: '/t' with_state: true } secrets: ";
  std::string all = does(with_id + "'hunter2' }").DebugString();
  EXPECT_TRUE(f.apply(from_text<pb::Command>(with_id + "'other' }")).duplicate)
      << "what is remembered of a command says nothing of its secrets";
  all += create("nightly", "url: '/t'", "hunter2").DebugString();
  at(day + 2 * hour);
  for (const auto* q : {"policy_list {}", "policy_show { name: 'nightly' }", "event_list {}",
                        "vm_show { name: 'db' }", "task_list {}"})
    all += asks(q).DebugString();
  const auto backup = f.sm.view().encode({.is_backup = true});
  EXPECT_THAT(all + std::string{backup.text()}, Not(HasSubstr("hunter2")));

  ASSERT_TRUE(f.sm.load(backup.bytes()));
  f.sm.begin_cluster({.member = node_id{1}, .unix_ms = f.clock_ms, .others_are_off = true});
  come(1, 2);
  lead();
  EXPECT_THAT(work(), IsEmpty());
  EXPECT_TRUE(listed().items(0).lacks_secrets());
  EXPECT_THAT(cover("db").trouble(), HasSubstr("`policy set nightly --secrets FILE`"));
  EXPECT_EQ(state::count_backups(f.sm.policies().tables()).troubled_policies, 1U);
  EXPECT_EQ(does("policy_set { policy { name: 'nightly' } secrets: 'hunter2' }").message(), "");
  lead();
  EXPECT_THAT(work(), ElementsAre("", "db")) << "the cluster's state, too";
}

TEST_F(policies, each_night_the_vm_whose_test_is_the_oldest_is_tested_behind_its_backup) {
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
  EXPECT_THAT(work(), ElementsAre("a", "b", "test b"));
}

TEST_F(policies, a_vm_that_gets_no_backup_keeps_no_other_from_its_test) {
  vm("a", 2);
  vm("b", 1);
  nightly("tests: true");
  for (const int night : {1, 2}) {  // the run of the first one hangs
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
  const auto test_says = [&](const std::string& what) {
    const auto task = does(
        "task_begin { task { node: 1 incarnation: 1 tenant: 'default' vm: 'db' "
        "kind: BACKUP_TEST } }");
    does("backup_tested { task: " + std::to_string(task.index()) + " test { " + what + " } }");
  };
  for (const std::string verdict : {"FAILED", "PASSED"}) {
    at(day + (verdict == "FAILED" ? 2 : 3) * hour);
    end(run_on(1));
    test_says("verdict: " + verdict);
    EXPECT_THAT(work(), ElementsAre("test db"));
  }
  const auto failed = [&](int policy) { return listed().items(policy).counts().failed_tests(); };
  EXPECT_EQ(failed(0), 1U);
  EXPECT_EQ(failed(1), 0U);
  // A person's test counts for the target whose backup it has taken.
  test_says("verdict: PASSED taken_ms: " + std::to_string(new_year + day + 3 * hour));
  EXPECT_EQ(failed(0), 1U);
  test_says("verdict: PASSED taken_ms: " + std::to_string(new_year + day + 2 * hour));
  EXPECT_EQ(failed(0), 0U);
}

TEST_F(policies, a_store_is_pruned_each_seventh_night_and_read_whole_in_thirty) {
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

TEST_F(policies, a_pause_and_another_target_begin_anew) {
  vm("db", 1);
  nightly();
  does("policy_set { policy { name: 'nightly' paused: true } fields: 15 }");
  at(3 * day + 5 * hour);
  does("policy_set { policy { name: 'nightly' } fields: 15 }");
  lead();
  EXPECT_THAT(work(), IsEmpty());
  at(4 * day + 2 * hour);
  EXPECT_THAT(work(), ElementsAre("db"));
  does("policy_set { policy { name: 'nightly' url: '/u' } fields: 10 secrets: 's' }");
  lead();
  EXPECT_EQ(cover("db").standing(), pb::Cover::NEVER);
  EXPECT_EQ(listed().items(0).keep().days(), 7U);
}

TEST_F(policies, snapshots_roll_and_those_of_people_or_in_use_stay) {
  vm("db", 1);
  const auto add = [&](const std::string& name, char hash) {
    ASSERT_EQ(does("image_add { node: 1 image { name: '" + name + "' source { vm: 'db' vm_id: " +
                   std::to_string(f.vm("db").id()) + " } files { hash: '" + std::string(32, hash) +
                   "' disk_bytes: 1 format: 'raw' } } }")
                  .message(),
              "");
  };
  add("db@daily-20261231", 'x');
  create("daily", "action: SNAPSHOT keep { days: 2 }");
  for (int night = 1; night <= 5; ++night) {
    at(night * day);
    add(run_on(1).snapshot(), static_cast<char>('a' + night));
    if (night == 1)
      does("vm_create { spec { name: 'c' desired: DESIRED_STOPPED image: 'db@daily-20270102' } }");
    if (night == 3) come(1, 2);  // its node is lost behind the snapshot
    end(run_on(1));
    EXPECT_EQ(run_on(1).id(), 0U);
  }
  for (const char hash : {'y', 'z'}) {  // by hand: the second one takes the place of the first
    does("policy_run { name: 'daily' }");
    lead();
    add(run_on(1).snapshot(), hash);
    end(run_on(1));
  }
  does("policy_delete: 'daily'");
  names left;
  const auto images = asks("image_list {}");
  for (const auto& image : images.images().items()) left.push_back(image.name());
  EXPECT_THAT(left, ElementsAre("db@daily-20261231", "db@daily-20270102", "db@daily-20270105",
                                "db@daily-20270106", HasSubstr("db@daily-20270106-")));
}

TEST_F(policies, machines_work_by_day_and_of_missed_times_the_latest_holds) {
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
  EXPECT_FALSE(is_on_at(6 * day + 10 * hour)) << "a person's word holds until the next time";
  EXPECT_THAT(events("policy.done"), Contains("policy evening: has told 1 VM to stop"));
}

TEST_F(policies, a_machine_that_its_host_has_suspended_stays_so_over_night) {
  vm("desk", 1);
  create("morning", "action: START minute: 480");
  create("evening", "action: STOP minute: 1080");
  auto saved = f.one_of("desk", pb::PHASE_STOPPED);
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
  EXPECT_NE(run_on(2).id(), 0U) << "behind more than one look takes";
  const auto page = asks("policy_show { name: 'nightly' limit: 299 }").policies();
  const auto rest = asks("policy_show { name: 'nightly' after: '" + page.next() + "' }").policies();
  EXPECT_TRUE(page.truncated() && !rest.truncated());
  EXPECT_EQ(rest.items(0).covers(0).vm(), "v299");
  create("off", "action: STOP");
  does("policy_run { name: 'off' }");
  EXPECT_EQ(f.apply_bytes(look().at(0).text()).changed.vms.size(), 32U);
  lead();
  EXPECT_THAT(events("policy.done"), ElementsAre("policy off: has told 300 VMs to stop"));
}

TEST_F(policies, what_makes_no_sense_or_is_too_much_is_refused) {
  for (const auto* wrong :
       {"keep { days: 1 }", "url: '/t'", "action: STOP keep { days: 1 }",
        "action: STOP minute: 1440", "action: STOP weekdays: 128", "action: STOP tenant: 'A'",
        "action: STOP vms: '-'", "action: STOP limit_seconds: 1",
        "action: SNAPSHOT keep { days: 101 }", "action: SNAPSHOT keep { days: 1 } url: '/t'",
        "action: STOP labels { key: '\\033' }"})
    EXPECT_EQ(code_of(create("p", wrong)), errc::invalid_argument) << wrong;
  EXPECT_EQ(code_of(create(std::string(33, 'p'), "action: STOP")), errc::invalid_argument);
  for (std::size_t i = 0; i < state::policies_max; ++i)
    ASSERT_EQ(does("policy_create { secrets: 's' policy { zone: 'UTC' keep { last: 1 } name: 'p" +
                   std::to_string(i) + "' url: '/" + std::to_string(i) + "' } }")
                  .message(),
              "");
  EXPECT_EQ(code_of(create("more", "action: STOP")), errc::quota_exceeded);
  EXPECT_EQ(code_of(does("policy_set { policy { name: 'p0' url: '/x' } fields: 10 secrets: 's' }")),
            errc::quota_exceeded);
}

TEST_F(policies, the_people_of_tenants_leave_room_for_each_other_and_for_backups) {
  does("access_set { name: 'ann' tenant: '*' role: ROLE_OPERATOR }");
  std::size_t made = 0;
  const auto adds = [&](std::size_t tenant, const std::string& who) {
    return does("policy_create { policy { name: 'p" + std::to_string(made++) + "' tenant: 't" +
                std::to_string(tenant) + "' zone: 'UTC' action: STOP } } " + who)
        .message();
  };
  const std::string ann = "who { name: 'ann' }";
  for (std::size_t i = 0; i < state::policies_max - state::policies_for_admins; ++i)
    ASSERT_EQ(adds(i / state::policies_of_a_tenant_max, ann), "");
  EXPECT_THAT(adds(0, ann), HasSubstr("tenant 't0' has 10 policies; only an admin of all"));
  EXPECT_THAT(adds(99, ann), HasSubstr("the cluster has 80 policies; only an admin of all"));
  EXPECT_EQ(adds(0, ""), "");
}

TEST_F(policies, a_tenants_policy_takes_its_own_vms_and_others_do_not_see_it) {
  vm("web", 1, "tenant: 'shop'");
  vm("db", 2);
  nightly("tenant: 'shop'");
  create("all", "tenant: '*' minute: 600 keep { days: 1 } url: '/t'");
  at(day + 2 * hour);
  EXPECT_THAT(work(), ElementsAre("web"));
  does("access_set { name: 'ann' tenant: 'shop' role: ROLE_OPERATOR }");
  does("access_set { name: 'bob' tenant: 'crm' role: ROLE_ADMIN }");
  EXPECT_EQ(asks("policy_list {} who { name: 'ann' }").policies().items_size(), 1);
  const auto seen = asks("vm_show { tenant: 'shop' name: 'web' } who { name: 'ann' }").vm();
  EXPECT_EQ(seen.policies(0).url() + "," + seen.policies(1).url(), ",/t");
  EXPECT_EQ(code_of(asks("policy_show { name: 'nightly' } who { name: 'bob' }")), errc::not_found);
  EXPECT_EQ(code_of(does("policy_delete: 'nightly' who { name: 'bob' }")), errc::not_found);
  EXPECT_EQ(code_of(does("policy_delete: 'nightly' who { name: 'ann' }")), errc::permission_denied);
}

}  // namespace
}  // namespace blixard::consensus
