// Tests what `vm migrate` prints before, during and after a migration.
#include <gmock/gmock.h>
#include <google/protobuf/text_format.h>

#include <optional>
#include <string>

#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/cli/commands/cluster/top.hpp"
#include "runtime/cli/core/task.hpp"

namespace blixard::cli {
namespace {

using ::testing::HasSubstr;

constexpr const char* migrating_live_to_2 =
    "vm { node: 1 move_to: 2 move { index: 9 } moving { live: true "
    "progress { sent_bytes: 2048 left_bytes: 1024 total_bytes: 4096 } } }";

struct vm_migrate_test : testing::Test {
  std::optional<task> work;
  task::step last;
  std::size_t replies = 0;
  std::string dry_run = "consequences {}";  // the answer to the one before the question

  void type(const std::string& line, output to = {.terminal = true}) {
    work.emplace(adapt_to_output(to, *parse_command(*split_words(line))), operation_id{}, 10'000);
    last = work->start({1, 0});
    replies = 0;
    if (last.send.empty() || last.send[0].kind != frame_kind::query) return;
    pb::Query first;
    ASSERT_TRUE(parse(first, last.send[0].body));
    if (first.has_trial() && !work->shown().has("--dry-run")) answer(dry_run);
  }
  void answer(const std::string& text) {
    if (last.what == task::step::kind::wait) last = work->on_timer({2, 0});
    pb::Answer a;
    ASSERT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &a));
    const auto bytes = a.SerializeAsString();
    last = work->on_reply(std::as_bytes(std::span(bytes)), {3, 0}, replies++);
  }
  void begin_live() {
    type("vm migrate web");
    answer("move_plan { from: 1 to: 2 live: true }");
    answer(migrating_live_to_2);
  }
  [[nodiscard]] std::string command() const {
    pb::Command c;
    const auto& body = last.send.at(0).body;
    EXPECT_TRUE(c.ParseFromArray(body.data(), static_cast<int>(body.size())));
    return c.vm_move().ShortDebugString();
  }
};

TEST_F(vm_migrate_test, prints_the_plan_first_and_requests_exactly_that_plan) {
  type("vm migrate web");
  answer("move_plan { from: 1 to: 2 live: true disk_bytes: 1073741824 }");
  EXPECT_EQ(last.note, "migrating web live from node 1 to node 2; its disk (1G) is copied first");
  EXPECT_EQ(command(), R"(tenant: "default" name: "web" to: 2 only_live: true)");
  type("vm migrate web");
  answer("move_plan { from: 1 to: 2 disk_bytes: 1024 why { code: COLD_ONE_COPY } }");
  EXPECT_TRUE(
      last.note.ends_with("is copied first, which requires an extra restart on the source node"));
  type("vm migrate web");
  answer("move_plan { from: 1 to: 2 reason: 'it is a process' }");
  EXPECT_EQ(last.note,
            "migrating web cold from node 1 to node 2 (shutdown and restart): it is a process");
}

TEST_F(vm_migrate_test, asks_only_on_a_terminal_and_only_before_an_unrequested_restart) {
  const auto asks = [&](const std::string& flags, output to = {.terminal = true}) {
    type("vm migrate web --wait " + flags, to);
    return last.what == task::step::kind::ask;
  };
  EXPECT_FALSE(asks("")) << "no guest stops";
  dry_run = "consequences { stops: 'VM web restarts.' }";
  for (const char* flags : {"--cold", "--yes", "-o json"}) EXPECT_FALSE(asks(flags)) << flags;
  EXPECT_FALSE(asks("", {}));
  ASSERT_TRUE(asks("--tenant shop"));
  EXPECT_THAT(last.question, HasSubstr("VM web restarts."));
  last = work->on_confirmation(true, {3, 0});
  answer("move_plan { from: 1 to: 2 needs_tracking: true }");
  EXPECT_THAT(last.note, HasSubstr("`vm set web --tenant shop --track-changes`"));
  EXPECT_EQ(command(), R"(tenant: "shop" name: "web" to: 2)");
}

TEST_F(vm_migrate_test, shows_progress_and_finishes_when_the_guest_resumes) {
  begin_live();
  EXPECT_EQ(last.progress, "migrating web live to node 2: sent 2K of memory, 1K left");
  EXPECT_THAT(work->background_hint(), HasSubstr("`vm migrate web --abort` cancels it"));
  EXPECT_TRUE(work->cleanup_requests().empty())
      << "Ctrl-C stops waiting but does not cancel the migration";
  answer("vm { node: 2 arrival { moved { index: 9 } } }");
  ASSERT_EQ(last.what, task::step::kind::wait);
  answer("vm { node: 2 moved { index: 9 still_ms: 42 } }");
  EXPECT_TRUE(last.result->ok());
  EXPECT_EQ(last.note, "downtime: 42 ms");
}

TEST_F(vm_migrate_test, fails_with_the_reason_if_the_vm_stays_on_its_node) {
  begin_live();
  answer("vm { node: 1 moved { index: 9 outcome: FAILED from: 1 reason: 'broken pipe' } }");
  EXPECT_EQ(last.result->failure.message, "web stays on node 1: broken pipe");
  begin_live();
  answer("vm { node: 1 events { text: 'its migration was cancelled' } }");
  EXPECT_EQ(last.result->failure.code, errc::cancelled);
}

TEST_F(vm_migrate_test, wait_flags_override_the_default_for_the_output_type) {
  const auto returns_immediately = [&](const std::string& line, output to) {
    type(line, to);
    answer("move_plan { from: 1 to: 2 live: true }");
    answer(migrating_live_to_2);
    return last.what == task::step::kind::finish;
  };
  EXPECT_FALSE(returns_immediately("vm migrate web --until-done", {.terminal = false}));
  EXPECT_TRUE(returns_immediately("vm migrate web --no-wait", {.terminal = true}));
}

TEST_F(vm_migrate_test, does_not_wait_for_the_disk_if_the_vm_is_stopped_during_migration) {
  begin_live();
  answer(
      "vm { node: 1 move_to: 2 move { index: 9 } desired: DESIRED_STOPPED phase: PHASE_STOPPED "
      "disks { copies { node: 2 state: COPY_OUT } } }");
  ASSERT_EQ(last.what, task::step::kind::finish);
  EXPECT_EQ(last.result->failure.message, "web was stopped before its disk was copied to node 2");
}

TEST_F(vm_migrate_test, sends_a_single_command_for_scripts_and_without_a_plan) {
  const auto unplanned = R"(tenant: "default" name: "web" anywhere: true)";
  type("vm migrate web -o json");
  EXPECT_EQ(command(), unplanned);
  type("vm migrate web", {.terminal = false});
  EXPECT_EQ(command(), unplanned);
  answer(migrating_live_to_2);
  ASSERT_EQ(last.what, task::step::kind::finish);
  EXPECT_TRUE(last.result->ok());
  type("vm migrate web");
  answer("error: " + std::to_string(static_cast<int>(errc::unplaceable)));
  EXPECT_EQ(command(), unplanned);
  answer("vm { node: 1 move_to: 2 }");
  EXPECT_TRUE(last.result->ok());
}

TEST_F(vm_migrate_test, sends_no_command_if_the_plan_cannot_be_read) {
  type("vm migrate web");
  answer("error: " + std::to_string(static_cast<int>(errc::timeout)));
  ASSERT_EQ(last.what, task::step::kind::finish);
  EXPECT_EQ(last.result->failure.code, errc::timeout);
}

TEST_F(vm_migrate_test, rejects_contradictory_flags) {
  type("vm migrate web --cold --verify");
  EXPECT_EQ(last.result->failure.message, "--cold and --verify cannot be combined");
}

}  // namespace
}  // namespace blixard::cli
