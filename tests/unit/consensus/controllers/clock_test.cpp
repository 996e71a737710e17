// Tests the cluster's time: what steps and downtime do to deadlines, tokens and timers.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

#include "messages/domain/retention.hpp"
#include "messages/domain/trash.hpp"
#include "runtime/consensus/controllers/clock_controller.hpp"
#include "runtime/state/rules/cluster/problems.hpp"
#include "runtime/state/tables/command_view.hpp"
#include "tests/unit/consensus/controllers/policy_fixture.hpp"
#include "tests/unit/state/named_disks.hpp"

namespace blixard::consensus {
namespace {

using state::testing::code_of;
using state::testing::from_text;
using ::testing::ElementsAre;
using ::testing::HasSubstr;

using policy_tests::day;
using policy_tests::hour;
constexpr std::int64_t year = 365 * day;

/// The VM "job" has a TTL of a day, "old" is in the trash for a day, and a token lasts for a day.
struct one_clock : state::testing::named_disks {
  std::uint64_t epoch = 1;
  std::int64_t running_ms = 1'800'000'000'000;

  void SetUp() override {
    f.clock_ms = running_ms;
    named_disks::SetUp();
    set(0, pb::ClockSet::MAJORITY);
    ASSERT_EQ(create_vm("old", limits::GiB, 'a', 2).message(), "");
    run_in_sync("old");
    stop("old");
    ASSERT_EQ(stamped("vm_action { name: 'old' action: VM_DELETE }").message(), "");
    if (f.sm.vm("default", "old")) report_gone("old");
    create_job("job");
    ASSERT_EQ(stamped("token_create { hash: '" + std::string(32, 'x') +
                      "' name: 'ada' lasts_seconds: 86400 }")
                  .message(),
              "");
  }
  /// The node that has received the command has a clock that is two days behind.
  pb::Answer stamped(const std::string& text) {
    auto c = from_text<pb::Command>(text);
    c.set_time_ms(running_ms - 2 * day);
    c.mutable_clock()->set_epoch(epoch);
    c.mutable_clock()->set_running_ms(running_ms);
    return f.run(c);
  }
  void create_job(const std::string& name) {
    ASSERT_EQ(stamped("vm_create { spec { name: '" + name +
                      "' ttl_seconds: 86400 process { argv: 'true' } } }")
                  .message(),
              "");
  }
  void set(std::int64_t step_ms, pb::ClockSet::Basis basis) {
    ASSERT_EQ(stamped("clock_set { epoch: " + std::to_string(epoch) +
                      " offset_ms: " + std::to_string(offset_ms() + step_ms) +
                      " basis: " + pb::ClockSet::Basis_Name(basis) + " }")
                  .message(),
              "");
  }
  /// A leader starts the clock anew, `ms` after the cluster's last time.
  void restart_after(std::int64_t ms) {
    running_ms = now_ms() + ms;
    ++epoch;
    set(0, pb::ClockSet::ONE_CLOCK);
  }
  void run_for(std::int64_t ms) {
    running_ms += ms;
    set(0, pb::ClockSet::ONE_CLOCK);
  }

  [[nodiscard]] const pb::Clock& saved() const { return state::clock_of(f.sm.contents()); }
  [[nodiscard]] std::int64_t offset_ms() const {
    return saved().saved().epoch() == epoch ? saved().offset_ms() : 0;
  }
  [[nodiscard]] std::int64_t now_ms() const { return running_ms + offset_ms(); }
  [[nodiscard]] std::int64_t left_of(const std::string& job) const {
    return f.vm(job).lifetime().ends_ms() - now_ms();
  }
  /// Returns the time that is left of both deadlines.
  [[nodiscard]] std::int64_t left() const {
    EXPECT_EQ(kept_until_ms(*f.sm.trash_after({}, 1).at(0)) - now_ms(), left_of("job"));
    return left_of("job");
  }
  [[nodiscard]] std::int64_t left_of_token() const {
    return f.ask(from_text<pb::Query>("token_list {}")).tokens().items(0).ends_ms() - now_ms();
  }
  [[nodiscard]] std::string held() const {
    const auto found = state::find_problems({f.sm.contents(), {.now_ms = now_ms()}});
    return found.all.contains("deletions-held") ? found.all.at("deletions-held").text() : "";
  }
};

TEST_F(one_clock, a_deadline_starts_by_the_leaders_time_and_the_state_refuses_an_early_expiry) {
  EXPECT_EQ(left(), day);
  const auto expiry = "vm_expire { vm: " + std::to_string(f.vm("job").id()) +
                      " since_index: " + std::to_string(f.vm("job").lifetime().since_index()) +
                      " }";
  running_ms += day - 1;
  EXPECT_EQ(code_of(stamped(expiry)), errc::invalid_state);
  ++running_ms;
  EXPECT_EQ(code_of(stamped(expiry)), errc::ok);
}

TEST_F(one_clock, a_retry_with_another_stamp_is_a_repeat_and_a_client_cannot_send_a_stamp) {
  const std::string command = "client: 'c' seq: 1 node_cordon { node: 1 cordon: true }";
  const auto first = stamped(command);
  running_ms += hour;
  EXPECT_EQ(stamped(command).SerializeAsString(), first.SerializeAsString());
  EXPECT_EQ(state::subject_of(frame_kind::command,
                              to_slice(from_text<pb::Command>(command + " clock { epoch: 1 }"))),
            state::subject::forged);
}

TEST_F(one_clock, no_step_changes_the_time_that_is_left) {
  run_for(hour);
  const auto age_ms = [this] { return now_ms() - f.vm("job").phase_ms(); };
  for (const auto basis : {pb::ClockSet::ONE_CLOCK, pb::ClockSet::NTP, pb::ClockSet::MAJORITY})
    for (const auto step_ms : {year, -2 * year, year}) {
      set(step_ms, basis);
      EXPECT_THAT((std::array{left(), left_of_token(), age_ms()}),
                  ElementsAre(23 * hour, 23 * hour, hour));
    }
}

TEST_F(one_clock, running_time_adds_up_over_restarts_and_downtime_counts_once_it_is_confirmed) {
  for (int restart = 0; restart < 3; ++restart) {
    run_for(hour);
    restart_after(2 * hour);
    create_job("new" + std::to_string(restart));
  }
  EXPECT_EQ(left(), 21 * hour);
  EXPECT_EQ(left_of_token(), 15 * hour);
  EXPECT_EQ(held(), "");
  set(0, pb::ClockSet::NTP);
  EXPECT_EQ(left(), 15 * hour);
  EXPECT_EQ(left_of("new2"), day);
}

TEST_F(one_clock, the_majority_corrects_a_leader_that_has_started_with_a_wrong_clock) {
  auto left_ms = day;
  for (const auto error_ms : {10 * year, -10 * year}) {
    restart_after(hour + error_ms);
    EXPECT_EQ(left(), left_ms);
    const auto name = error_ms < 0 ? "behind" : "ahead";
    create_job(name);
    set(-error_ms, pb::ClockSet::MAJORITY);
    left_ms -= hour;
    EXPECT_EQ(left(), left_ms);
    EXPECT_EQ(left_of(name), day);
    EXPECT_EQ(left_of_token(), left_ms);
    EXPECT_EQ(now_ms() - f.vm("job").phase_ms(), day - left_ms);
  }
}

TEST_F(one_clock, downtime_does_not_count_if_the_time_before_it_was_never_confirmed) {
  f = {};
  f.clock_ms = 0;
  auto node = f.node_of(1);
  node.set_level(limits::level);
  f.register_node(node);
  f.run(from_text<pb::Command>("cluster_level { level: 6 }"));
  create_job("job");
  restart_after(2 * day);
  set(0, pb::ClockSet::NTP);
  EXPECT_EQ(left_of("job"), day);
}

TEST_F(one_clock, a_corrected_clock_revives_no_token) {
  restart_after(2 * day);
  ASSERT_LT(left_of_token(), 0);
  set(-2 * day, pb::ClockSet::NTP);
  EXPECT_LT(left_of_token(), 0);
  restart_after(-year);
  EXPECT_LT(left_of_token(), 0);
  EXPECT_EQ(left(), day);
}

TEST_F(one_clock, a_token_that_expired_after_the_time_was_saved_stays_expired) {
  run_for(day - 10'000);
  restart_after(5'000);
  EXPECT_LE(left_of_token(), 0);
}

TEST_F(one_clock, one_clock_that_steps_ahead_and_back_after_a_restart_ends_no_token) {
  restart_after(hour);
  for (const auto step_ms : {2 * day, -2 * day}) {
    set(step_ms, pb::ClockSet::ONE_CLOCK);
    EXPECT_EQ(left_of_token(), 23 * hour);
  }
}

TEST_F(one_clock, a_silence_that_began_by_a_wrong_clock_keeps_its_length) {
  restart_after(2 * day);
  ASSERT_EQ(stamped("problem_silence { name: 'node.down' seconds: 3600 }").message(), "");
  set(-2 * day, pb::ClockSet::NTP);
  const auto found = state::find_problems({f.sm.contents(), {.now_ms = now_ms()}});
  EXPECT_EQ(found.silences.at(0).until_ms(), now_ms() + hour);
}

TEST_F(one_clock, the_correction_of_a_clock_that_was_behind_is_no_time_that_a_person_can_confirm) {
  restart_after(-year);
  create_job("young");
  set(year + 2 * hour, pb::ClockSet::ONE_CLOCK);
  ASSERT_EQ(stamped("clock_confirm {}").message(), "");
  EXPECT_EQ(left_of("young"), day);
  EXPECT_EQ(left(), 22 * hour);
}

TEST_F(one_clock, held_deletions_are_a_problem_until_a_person_confirms_the_time) {
  restart_after(12 * hour);
  create_job("young");
  restart_after(13 * hour);
  EXPECT_THAT(held(), HasSubstr("1d1h have passed, so these are kept beyond their time: job"));
  auto confirmation = from_text<pb::Command>("clock_confirm {} who { node: 1 }");
  confirmation.set_time_ms(now_ms());
  EXPECT_THAT(
      f.sm.scratch_copy().dry_run(confirmation).consequences().destroys(),
      ::testing::IsSupersetOf({HasSubstr("old"), HasSubstr("that it is 2027-01-16 09:00")}));
  ASSERT_EQ(stamped("clock_confirm {}").message(), "");
  EXPECT_EQ(f.vm("job").desired(), pb::DESIRED_DELETED);
  EXPECT_TRUE(f.sm.trash_after({}, 1).empty());
  EXPECT_EQ(left_of("young"), 11 * hour);
  EXPECT_EQ(held(), "");
}

TEST_F(one_clock, retention_stays_behind_by_the_days_that_only_one_clock_has_seen) {
  set(40 * day + hour, pb::ClockSet::ONE_CLOCK);
  auto run = from_text<pb::Run>("date: 20270205");
  run.set_held_days(state::held_days(saved()));
  EXPECT_EQ(retention_date_of(run), 20261227U);
  set(0, pb::ClockSet::MAJORITY);
  EXPECT_EQ(state::held_days(saved()), 0U);
}

TEST_F(one_clock, the_jumps_are_bounded_and_keep_their_sum) {
  for (int restart = 0; restart < state::clock_jumps_max + 8; ++restart) restart_after(hour / 2);
  EXPECT_EQ(saved().jumps_size(), state::clock_jumps_max);
  set(0, pb::ClockSet::MAJORITY);
  EXPECT_EQ(left(), 4 * hour);
}

TEST_F(one_clock, an_idle_leader_saves_the_time_once_a_minute) {
  const clock_view seen{{epoch, 0}, clock_view::verdict{pb::ClockSet::MAJORITY, 900, 1000}};
  EXPECT_TRUE(clock_update(saved(), seen, now_ms() + state::clock_save_every_ms - 1).empty());
  EXPECT_FALSE(clock_update(saved(), seen, now_ms() + state::clock_save_every_ms).empty());
  EXPECT_FALSE(is_time_in_doubt(saved(), seen));
  EXPECT_TRUE(is_time_in_doubt(saved(), {seen.running}));
}

}  // namespace
}  // namespace blixard::consensus
