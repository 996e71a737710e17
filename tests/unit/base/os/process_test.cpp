// Tests running external programs to completion, and identifying a process despite PID reuse.
#include "runtime/base/os/process.hpp"

#include <gtest/gtest.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include <filesystem>

#include "tests/unit/base/temporary_directory.hpp"

namespace blixard {
namespace {

using namespace std::chrono_literals;

program_result shell(const std::string& script, const program_options& how = {}) {
  return run_program({"sh", "-c", script}, how);
}

TEST(program, returns_the_output_and_exit_code) {
  const auto r = shell("echo out; echo err >&2; exit 3");
  EXPECT_EQ(r.output, "out\nerr\n");
  EXPECT_EQ(r.exit_code, 3);
  EXPECT_FALSE(r.ok());
  EXPECT_TRUE(shell("exit 0").ok());
}

TEST(program, receives_its_input_on_stdin) {
  const std::string large_input(1'000'000, 'x');
  EXPECT_EQ(run_program({"/usr/bin/env", "cat"}, {.input = large_input}).output, large_input);
  EXPECT_EQ(shell("cat").output, "") << "without input, stdin is at end of file";
}

TEST(program, is_reported_missing_if_not_installed) {
  const auto r = run_program({"blixard-no-such-program"});
  EXPECT_TRUE(r.is_missing);
  EXPECT_EQ(r.exit_code, -1);
  EXPECT_FALSE(shell("exit 127").is_missing);
  EXPECT_EQ(find_program("blixard-no-such-program"), "");
  EXPECT_EQ(find_program(""), "") << "a directory is not a program";
  EXPECT_TRUE(find_program("sh").ends_with("/sh"));
}

TEST(program, is_killed_at_its_time_limit) {
  const auto r = shell("echo begun; exec sleep 1000", {.limit = 300ms});
  EXPECT_EQ(r.exit_code, -1);
  EXPECT_FALSE(shell("exec >&- 2>&-; exec sleep 1000", {.limit = 100ms}).ok())
      << "even if it has closed its output";
}

TEST(program, a_failure_has_a_reason_even_without_output) {
  EXPECT_EQ(shell("echo first; echo no such table; exit 1").reason(), "no such table");
  EXPECT_EQ(shell("exit 3").reason(), "it exited with code 3 and printed nothing");
  EXPECT_EQ(shell("exec sleep 1000", {.limit = 1s}).reason(),
            "it timed out and was killed after 1 s");
  auto half = shell("echo half; exec sleep 1000", {.limit = 1s});
  // On a busy machine the shell may be killed before it has printed anything.
  for (int tries = 1; half.output.empty() && tries < 10; ++tries)
    half = shell("echo half; exec sleep 1000", {.limit = 1s});
  EXPECT_EQ(half.reason(), "it timed out and was killed after 1 s; last output: half");
  EXPECT_EQ(shell("kill -KILL $$").reason(),
            "it was killed, by another process or because the host ran out of memory");
  EXPECT_EQ(shell("kill -TERM $$").reason(), "signal 15 terminated it");
  EXPECT_EQ(run_program({"blixard-no-such-program"}).reason(), "it is not installed");
}

TEST(program, is_killed_once_it_prints_the_expected_text) {
  const auto r = shell("echo it is up; exec sleep 1000", {.limit = 0ms, .enough = "is up"});
  EXPECT_EQ(r.output, "it is up\n");
  EXPECT_EQ(r.exit_code, -1);
}

TEST(program, too_much_output_is_a_failure_and_the_tail_is_kept) {
  const auto r = shell("head -c 3000000 /dev/zero; echo; echo the end", {.output_max_bytes = 1000});
  EXPECT_EQ(r.exit_code, 0);
  EXPECT_TRUE(r.is_truncated);
  EXPECT_FALSE(r.ok());
  EXPECT_EQ(r.output.size(), 1000U);
  EXPECT_EQ(r.last_line(), "the end");
}

TEST(program, can_capture_only_stderr) {
  EXPECT_EQ(shell("echo out; echo err >&2", {.errors_only = true}).output, "err\n");
}

TEST(program, gets_sigterm_on_cancellation_and_can_clean_up) {
  const test::temporary_directory dir;
  const auto ready = dir / "ready";
  const auto r =
      shell("trap 'echo told; exit 4' TERM; : >" + ready + "; while :; do sleep 0.05; done",
            {.limit = 0ms, .should_continue = [&] { return !std::filesystem::exists(ready); }});
  EXPECT_EQ(r.output, "told\n");
  EXPECT_EQ(r.exit_code, 4);
}

TEST(program, its_background_children_are_not_waited_for) {
  const auto r = shell("sleep 1000 & echo $!", {.limit = 0ms});
  EXPECT_TRUE(r.ok());
  const auto left = static_cast<pid_t>(std::stol(r.output));
  EXPECT_TRUE(process_start_time(left)) << "the child is still running with our pipe open";
  ::kill(left, SIGKILL);
}

TEST(program, runs_in_the_c_utf8_locale) {
  ::setenv("LANGUAGE", "de", 1);
  ::setenv("LC_ALL", "de_DE.UTF-8", 1);
  EXPECT_EQ(shell("echo $LC_ALL:$LANGUAGE").output, "C.UTF-8:\n");
  ::unsetenv("LANGUAGE");
  ::unsetenv("LC_ALL");
}

TEST(program, does_not_inherit_blocked_signals) {
  sigset_t set;
  sigset_t before;
  sigemptyset(&set);
  sigaddset(&set, SIGTERM);
  ::pthread_sigmask(SIG_BLOCK, &set, &before);
  EXPECT_EQ(shell("kill -TERM $$; echo survived").output, "");
  ::pthread_sigmask(SIG_SETMASK, &before, nullptr);
}

TEST(program, last_line_skips_blank_lines) {
  const auto last = [](const std::string& output) {
    return program_result{.output = output}.last_line();
  };
  EXPECT_EQ(last(""), "");
  EXPECT_EQ(last("\n \n"), "");
  EXPECT_EQ(last("one"), "one");
  EXPECT_EQ(last("one\ntwo \r\n\n"), "two");
}

TEST(process, is_identified_by_pid_and_start_time) {
  const pid_t child = ::fork();
  if (child == 0) {
    ::pause();
    ::_exit(0);
  }
  const auto start = process_start_time(child);
  ASSERT_TRUE(start);
  EXPECT_FALSE(open_process(child, *start + 1)) << "a different process with the same PID";
  const auto all = children_of(::getpid());
  EXPECT_NE(std::find(all.begin(), all.end(), child), all.end());
  const auto process = open_process(child, *start);
  ASSERT_TRUE(process);
  kill_process(process);
  pollfd p{process.get(), POLLIN, 0};
  ASSERT_EQ(::poll(&p, 1, 60'000), 1);
  EXPECT_FALSE(process_start_time(child)) << "a zombie does not count as running";
  ::waitpid(child, nullptr, 0);
}

}  // namespace
}  // namespace blixard
