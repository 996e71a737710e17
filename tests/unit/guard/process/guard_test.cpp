// The guard by itself: orderly stops, what it notes of an end, and disks without room.
#include "runtime/guard/shared/lease.hpp"
#include "tests/unit/guard/lone_guard.hpp"

namespace blixard::vm {
namespace {

using namespace test;

constexpr const char* polite =
    "trap 'echo bye; exit 0' TERM; echo up; while :; do sleep 1000 & wait $!; done";

TEST(lone_guard, a_command_that_ends_with_code_0_is_finished_and_any_other_is_not) {
  const std::vector<std::pair<std::string, bool>> rows{
      {"exit 0", true}, {"exit 1", false}, {"kill -9 $$", false}};
  for (const auto& [script, good] : rows) {
    const temp_dir dir;
    const auto state = lone_guard{dir.path(), shell_plan(script)}.end();
    EXPECT_EQ(state.by, ended_by::itself) << script;
    EXPECT_EQ(state.finished, good) << script;
  }
}

TEST(lone_guard, sigterm_is_an_orderly_stop_of_its_vm_and_that_can_be_seen) {
  const temp_dir dir;
  lone_guard guard{dir.path(), shell_plan("trap 'echo bye; sleep 0.3; exit 0' TERM; echo up; "
                                          "while :; do sleep 1000 & wait $!; done")};
  ASSERT_TRUE(guard.prints("up"));
  guard.signal(SIGTERM);
  ASSERT_TRUE(eventually([&] { return guard.state().stopping; }));
  const auto end = guard.end();
  EXPECT_EQ(end.exit_code, 0);
  EXPECT_EQ(end.by, ended_by::command);
  EXPECT_TRUE(end.stopping);
  EXPECT_FALSE(end.finished) << "it would not start again with its host";
  EXPECT_EQ(end.reason, "stopped, since its guard got signal 15, as when the host shuts down");
  EXPECT_TRUE(guard.prints("bye"));
  EXPECT_TRUE(
      guard.prints("[blixard] asked to stop, since its guard got signal 15, as when the "
                   "host shuts down; it has 90 s"));
}

/// Signals first the VM and, once it has ended, its guard; returns what that has recorded.
guard_state signal_one_after_the_other(const std::string& script) {
  const temp_dir dir;
  lone_guard guard{dir.path(), shell_plan(script)};
  EXPECT_TRUE(guard.prints("up"));
  const auto vm = watch_process(guard.state().pid);
  ::kill(static_cast<pid_t>(guard.state().pid), SIGTERM);
  EXPECT_TRUE(ends(vm));
  guard.signal(SIGTERM);
  return guard.end();
}

TEST(lone_guard, a_vm_that_got_the_signal_before_its_guard_did_has_not_finished_either) {
  for (const char* script : {polite, "echo up; exec sleep 1000"}) {
    auto end = signal_one_after_the_other(script);
    // On a busy machine the second signal may come too late.
    for (int tries = 1; !end.stopping && tries < 10; ++tries)
      end = signal_one_after_the_other(script);
    EXPECT_TRUE(end.stopping) << script;
    EXPECT_FALSE(end.finished) << script;
    EXPECT_EQ(end.by, ended_by::command) << script;
  }
}

TEST(lone_guard, a_paused_vm_is_stopped_in_good_order_too) {
  const temp_dir dir;
  lone_guard guard{dir.path(), shell_plan(polite)};
  ASSERT_TRUE(guard.prints("up"));
  guard.say("stop");
  ASSERT_TRUE(eventually([&] { return guard.state().phase == guard_phase::paused; }));
  guard.signal(SIGTERM);
  EXPECT_EQ(guard.end().exit_code, 0);
}

TEST(lone_guard, a_vm_that_is_deaf_is_killed_when_its_time_is_up_however_often_it_is_asked) {
  const temp_dir dir;
  auto plan = shell_plan("trap 'echo no' TERM; echo up; while :; do sleep 0.02; done");
  plan.stop_timeout_ms = 400;
  lone_guard guard{dir.path(), plan};
  ASSERT_TRUE(guard.prints("up"));
  const auto asked_ns = boottime_ns();
  guard.signal(SIGTERM);
  ASSERT_TRUE(guard.prints("no"));
  guard.signal(SIGTERM);
  const auto end = guard.end();
  EXPECT_GE(boottime_ns() - asked_ns, 400'000'000U);
  EXPECT_EQ(end.signal, SIGKILL);
  EXPECT_EQ(end.by, ended_by::command);
  EXPECT_EQ(end.reason,
            "did not stop in time and was killed; its guard got signal 15, as when the host shuts "
            "down");
}

TEST(lone_guard, an_end_that_was_asked_for_is_not_finished) {
  const temp_dir dir;
  lone_guard guard{dir.path(), shell_plan(polite)};
  ASSERT_TRUE(guard.prints("up"));
  guard.say("term");
  const auto end = guard.end();
  EXPECT_EQ(end.by, ended_by::command);
  EXPECT_FALSE(end.finished || end.stopping);
}

TEST(lone_guard, a_full_disk_neither_stops_a_vm_nor_loses_how_it_ended) {
  const temp_dir dir;
  // Whatever is written there meets ENOSPC; state.json itself has its block.
  std::filesystem::create_symlink("/dev/full", dir / "state.json.tmp");
  std::filesystem::create_symlink("/dev/full", dir / "console.log");
  lone_guard guard{dir.path(),
                   shell_plan("yes 0123456789 | head -c 3000000; : > done; read -r _; exit 0")};
  EXPECT_TRUE(eventually([&] { return std::filesystem::exists(dir / "work/done"); }));
  EXPECT_EQ(guard.state().phase, guard_phase::running);
  guard.say("stop");
  EXPECT_TRUE(eventually([&] { return guard.state().phase == guard_phase::paused; }));
  guard.signal(SIGTERM);
  EXPECT_EQ(guard.end().signal, SIGTERM);
}

TEST(lone_guard, a_command_may_have_as_many_arguments_as_linux_takes) {
  const temp_dir dir;
  auto plan = shell_plan("test $# = 1100 && test ${#1} = 1000");
  plan.argv.emplace_back("sh");
  // Control characters: six bytes each in the record.
  plan.argv.insert(plan.argv.end(), 1100, std::string(1000, '\x01'));
  EXPECT_EQ(lone_guard(dir.path(), plan).end().reason, "exited with code 0");
}

}  // namespace
}  // namespace blixard::vm
