// Tests a guard without a node process: graceful stops, how it records the VM's exit, and its
// behaviour on a full disk.
#include "runtime/guard/shared/lease.hpp"
#include "tests/unit/guard/lone_guard.hpp"

namespace blixard::vm {
namespace {

using namespace test;

constexpr const char* exits_on_sigterm =
    "trap 'echo bye; exit 0' TERM; echo up; while :; do sleep 1000 & wait $!; done";

TEST(lone_guard, only_exit_code_0_counts_as_finished) {
  const std::vector<std::pair<std::string, bool>> rows{
      {"exit 0", true}, {"exit 1", false}, {"kill -9 $$", false}};
  for (const auto& [script, good] : rows) {
    const temp_dir dir;
    const auto state = lone_guard{dir.path(), shell_plan(script)}.end();
    EXPECT_EQ(state.by, ended_by::itself) << script;
    EXPECT_EQ(state.finished, good) << script;
  }
}

TEST(lone_guard, sigterm_stops_the_vm_gracefully_and_is_recorded) {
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
  EXPECT_FALSE(end.finished) << "a finished VM would not start again when its host boots";
  EXPECT_EQ(end.reason, "stopped, because its guard received signal 15 (usually a host shutdown)");
  EXPECT_TRUE(guard.prints("bye"));
  EXPECT_TRUE(
      guard.prints("[blixard] stopping, because its guard received signal 15 (usually a host "
                   "shutdown); timeout: 90 s"));
}

/// Sends SIGTERM to the VM and, after the VM has exited, to its guard. Returns the state that the
/// guard recorded.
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

TEST(lone_guard, a_vm_that_receives_sigterm_before_its_guard_does_not_count_as_finished) {
  for (const char* script : {exits_on_sigterm, "echo up; exec sleep 1000"}) {
    auto end = signal_one_after_the_other(script);
    // On a busy machine the second signal may come too late.
    for (int tries = 1; !end.stopping && tries < 10; ++tries)
      end = signal_one_after_the_other(script);
    EXPECT_TRUE(end.stopping) << script;
    EXPECT_FALSE(end.finished) << script;
    EXPECT_EQ(end.by, ended_by::command) << script;
  }
}

TEST(lone_guard, a_paused_vm_is_also_stopped_gracefully) {
  const temp_dir dir;
  lone_guard guard{dir.path(), shell_plan(exits_on_sigterm)};
  ASSERT_TRUE(guard.prints("up"));
  guard.send_command("stop");
  ASSERT_TRUE(eventually([&] { return guard.state().phase == guard_phase::paused; }));
  guard.signal(SIGTERM);
  EXPECT_EQ(guard.end().exit_code, 0);
}

TEST(lone_guard, a_vm_that_ignores_sigterm_is_killed_at_the_timeout_despite_repeated_signals) {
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
            "did not stop in time and was killed; its guard received signal 15 (usually a host "
            "shutdown)");
}

TEST(lone_guard, a_requested_stop_does_not_count_as_finished) {
  const temp_dir dir;
  lone_guard guard{dir.path(), shell_plan(exits_on_sigterm)};
  ASSERT_TRUE(guard.prints("up"));
  guard.send_command("term");
  const auto end = guard.end();
  EXPECT_EQ(end.by, ended_by::command);
  EXPECT_FALSE(end.finished || end.stopping);
}

TEST(lone_guard, a_full_disk_neither_stops_a_vm_nor_loses_its_exit_status) {
  const temp_dir dir;
  // Every write to these two files fails with ENOSPC. state.json itself already has its block
  // allocated.
  std::filesystem::create_symlink("/dev/full", dir / "state.json.tmp");
  std::filesystem::create_symlink("/dev/full", dir / "console.log");
  lone_guard guard{dir.path(),
                   shell_plan("yes 0123456789 | head -c 3000000; : > done; read -r _; exit 0")};
  EXPECT_TRUE(eventually([&] { return std::filesystem::exists(dir / "work/done"); }));
  EXPECT_EQ(guard.state().phase, guard_phase::running);
  guard.send_command("stop");
  EXPECT_TRUE(eventually([&] { return guard.state().phase == guard_phase::paused; }));
  guard.signal(SIGTERM);
  EXPECT_EQ(guard.end().signal, SIGTERM);
}

TEST(lone_guard, a_command_may_have_as_many_arguments_as_linux_allows) {
  const temp_dir dir;
  auto plan = shell_plan("test $# = 1100 && test ${#1} = 1000");
  plan.argv.emplace_back("sh");
  // Each control character takes six bytes in the JSON plan.
  plan.argv.insert(plan.argv.end(), 1100, std::string(1000, '\x01'));
  EXPECT_EQ(lone_guard(dir.path(), plan).end().reason, "exited with code 0");
}

}  // namespace
}  // namespace blixard::vm
