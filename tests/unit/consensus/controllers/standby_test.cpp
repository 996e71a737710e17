// Tests policies that follow backups: their rows, the retention of copies, and who may use them.
#include "runtime/state/rules/standby/standby.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

#include "runtime/state/rules/cluster/problems.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "tests/unit/consensus/controllers/policy_fixture.hpp"

namespace blixard::consensus::policy_tests {
namespace {

using state::testing::code_of;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

constexpr const char* following =
    "tenant: '*' action: FOLLOW url: '/t' followed_cluster: 10 every_minutes: 60 "
    "keep { last: 2 days: 3 } ";

struct standby : policies {
  standby() { level = limits::level; }

  static std::string placed(int number, const std::string& name, std::int64_t seen_ms = new_year) {
    return "placed { vm_id: " + std::to_string(followed_id_bit + number) +
           " tenant: 'default' vm: '" + name + "' store: 'default/" + name +
           ".1' followed { node: 2 manifest: 'm' seen_ms: " + std::to_string(seen_ms) + " } } ";
  }
  static std::string fetched(std::int64_t taken_ms, const std::string& name = "web") {
    const auto taken = "taken_ms: " + std::to_string(taken_ms);
    return taken + " copy { manifest: 'm' pools: '' backup { " + taken +
           " store { cluster: 10 tenant: 'default' vm: '" + name + "' } } }";
  }
  /// Creates the policy, which finds the VM `web`. Its first refresh is then running on node 2.
  void follow(const std::string& more = "") {
    ASSERT_EQ(create("site", following + more, "read-only").message(), "");
    at(13 * hour);
    ASSERT_EQ(run_on(1).kind(), pb::Run::PLACE);
    end(run_on(1), placed(0, "web"));
    ASSERT_EQ(run_on(2).kind(), pb::Run::REFRESH);
  }
  void refresh_at(std::int64_t since_new_year, const std::string& result) {
    at(since_new_year);
    end(run_on(1));
    end(run_on(2), result);
  }
  pb::Cover row(const std::string& name = "web") {
    const auto shown = query("policy_show { name: 'site' }").policies().items(0).covers();
    const auto found = std::ranges::find(shown, name, &pb::Cover::vm);
    return found == shown.end() ? pb::Cover{} : *found;
  }
  /// Returns the hours since the new year at which the copies have arrived.
  std::vector<std::int64_t> arrivals() {
    std::vector<std::int64_t> out;
    for (const auto* copy : state::copies_below(f.sm.policies().tables(), "site"))
      out.push_back((copy->backup().copy().arrived_ms() - new_year) / hour);
    return out;
  }
  tl::expected<pb::StoreReport, error> choice(const std::string& more = "") {
    const auto wanted =
        from_text<pb::StoreErrand::Listing>("vm: 'web' newest: true cluster: '0' " + more);
    return state::list_copies(f.sm.policies().tables(), wanted, 1).value();
  }
};

TEST_F(standby, a_copy_that_could_not_be_tested_is_a_problem) {
  follow("tests: true");
  end(run_on(2), fetched(f.clock_ms));
  ASSERT_EQ(execute("policy_run { name: 'site' options { test: true } }").message(), "");
  run_controller();
  ASSERT_EQ(run_on(2).kind(), pb::Run::TEST);
  fail(2);
  const auto found = state::find_problems({f.sm.contents(), {.now_ms = f.clock_ms}});
  ASSERT_TRUE(found.all.contains("standby/site/untested"));
  EXPECT_EQ(found.all.at("standby/site/untested").text(),
            "policy site could not test the copy of web: the target is full");
}

TEST_F(standby, a_flood_of_backups_with_false_dates_does_not_push_the_older_days_out) {
  follow();
  end(run_on(2), fetched(new_year + 12 * hour));
  refresh_at(day + 13 * hour, fetched(new_year + day));
  for (std::int64_t n = 1; n <= 20; ++n)
    refresh_at(2 * day + n * hour, fetched(new_year + (10 + n) * day));
  EXPECT_THAT(arrivals(), ElementsAre(13, 37, 67, 68));
  EXPECT_EQ(row().good_ms(), f.clock_ms) << "a copy is not newer than its arrival";
  EXPECT_EQ(choice("before_ms: " + std::to_string(new_year + 2 * day))->backups(0).taken_ms(),
            new_year + day);
  EXPECT_EQ(choice("before_ms: 5").error().code, errc::not_found);
}

TEST_F(standby, copies_outlive_the_target_and_become_late_by_the_age_of_their_backup) {
  follow("late_seconds: 7200");
  end(run_on(2), fetched(new_year + 12 * hour));
  refresh_at(14 * hour, {});
  EXPECT_EQ(row().standing(), pb::Cover::GOOD);
  refresh_at(15 * hour, {});
  EXPECT_EQ(row().standing(), pb::Cover::LATE);
  at(100 * day);
  end(run_on(1), "gone: " + std::to_string(followed_id_bit));
  fail(2);
  EXPECT_THAT(arrivals(), ElementsAre(13));
  EXPECT_THAT(execute("policy_delete: 'site'").message(), HasSubstr("still has copies"));
  EXPECT_EQ(code_of(execute("policy_clear { name: 'site' vm: 'db' }")), errc::not_found);
  EXPECT_EQ(code_of(execute("policy_clear { name: 'site' vm: 'web' }")), errc::ok);
  EXPECT_EQ(code_of(execute("policy_delete: 'site'")), errc::ok);
}

TEST_F(standby, a_vm_whose_backups_have_ended_is_not_late_for_ever) {
  follow();
  end(run_on(2), fetched(new_year));
  at(9 * day);
  end(run_on(2));
  EXPECT_EQ(row().standing(), pb::Cover::LATE);
  end(run_on(1), placed(1, "db", new_year + 9 * day));
  end(run_on(2), fetched(new_year + 9 * day, "db"));
  at(9 * day + hour);
  EXPECT_TRUE(row().followed().is_outdated());
  EXPECT_EQ(row().standing(), pb::Cover::GOOD);
  EXPECT_FALSE(row("db").followed().is_outdated());
}

TEST_F(standby, the_result_of_a_run_that_was_lost_adds_no_copy) {
  follow();
  const auto lost = run_on(2);
  add_node(2, 2);
  EXPECT_EQ(code_of(end(lost, fetched(new_year))), errc::conflict);
  EXPECT_THAT(arrivals(), IsEmpty());
  end(run_on(2), fetched(new_year));
  EXPECT_EQ(row().followed().copies(), 1U);
}

TEST_F(standby, another_node_takes_over_after_an_hour_and_a_restore_uses_a_node_that_is_up) {
  follow();
  end(run_on(2), fetched(new_year));
  ASSERT_EQ(execute("node_down { node: 2 incarnation: 1 }").message(), "");
  EXPECT_THAT(choice().error().message, HasSubstr("on node 2, which is down"));
  for (const auto time : {14 * hour, 15 * hour}) {
    at(time);
    end(run_on(1), placed(0, "web"));
    EXPECT_EQ(run_on(1).id(), 0U);
  }
  at(16 * hour);
  end(run_on(1), placed(0, "web"));
  end(run_on(1), fetched(new_year + hour));
  EXPECT_EQ(choice()->backups(0).copy().node(), 1U);

  add_node(2, 2);
  ASSERT_EQ(execute("node_down { node: 1 incarnation: 1 }").message(), "");
  ASSERT_FALSE(choice()) << "an older copy is used only by name";
  EXPECT_THAT(choice().error().hint, HasSubstr("--taken"));
}

TEST_F(standby, copies_cannot_fill_the_state) {
  follow();
  pb::Command c = from_text<pb::Command>("run_end { node: 2 " + fetched(new_year) + " }");
  c.mutable_run_end()->set_id(run_on(2).id());
  c.mutable_run_end()->mutable_copy()->mutable_manifest()->resize(standby_limits::state_bytes);
  ASSERT_EQ(code_of(f.run(c)), errc::ok);
  EXPECT_THAT(row().trouble(), HasSubstr("no room for more copies"));
  EXPECT_THAT(arrivals(), IsEmpty());
}

TEST_F(standby, its_keys_do_not_replace_those_of_backups) {
  nightly();
  follow();
  const auto view = f.sm.policies();
  EXPECT_EQ(view.target(run_on(2))->secrets(), "read-only");
  ASSERT_EQ(view.targets().size(), 1U);
  EXPECT_EQ(view.targets()[0].secrets(), "RESTIC_PASSWORD=hunter2");
  EXPECT_THAT(listed().idle_targets(), IsEmpty());
}

TEST_F(standby, only_an_admin_of_all_tenants_manages_it_or_uses_its_copies) {
  follow();
  for (const std::string grant : {"name: 'ops' tenant: '*' role: ROLE_OPERATOR",
                                  "name: 'ops' tenant: 'default' role: ROLE_ADMIN"})
    ASSERT_EQ(execute("who { node: 1 } access_set { " + grant + " }").message(), "");
  for (const std::string command :
       {"policy_run { name: 'site' }", "policy_set { policy { name: 'site' } fields: 15 }",
        "policy_delete: 'site'", "policy_clear { name: 'site' }",
        "policy_create { policy { name: 'x' action: FOLLOW } }", "backup_return { copy {} }",
        "backup_return { replace { redefines: true } }",
        "vm_action { name: 'web' accepts_host: true }"})
    EXPECT_EQ(code_of(execute("who { name: 'ops' } " + command)), errc::permission_denied)
        << command;
  const auto restore =
      from_text<pb::Query>("who { name: 'ops' } job_start { restore { copy {} } }");
  EXPECT_TRUE(f.sm.refusal_of(restore, state::needs::job_start));
}

TEST_F(standby, settings_for_following_are_validated) {
  const auto message = [this](const std::string& settings) {
    return create("site", settings, "s").message();
  };
  EXPECT_THAT(message("url: '/t' keep { last: 1 } pool: 'ssd'"), HasSubstr("only for --do follow"));
  EXPECT_THAT(message(std::string{following} + "pool: 'ssd'"), HasSubstr("XFS or btrfs"));
  EXPECT_THAT(message(std::string{following} + "labels { key: 'a' }"), HasSubstr("only by --vm"));
  EXPECT_THAT(message(std::string{following} + "networks { from: 'a' to: 'B' }"),
              HasSubstr("OLD=NEW"));
}

TEST_F(policies, following_needs_level_5) {
  EXPECT_EQ(code_of(create("site", following, "s")), errc::invalid_argument);
}

}  // namespace
}  // namespace blixard::consensus::policy_tests
