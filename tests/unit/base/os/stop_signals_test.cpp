// Tests how a node handles stop signals. Each test runs in a child process, because signal handlers
// are process-wide.
#include "runtime/base/os/stop_signals.hpp"

#include <poll.h>
#include <signal.h>
#include <unistd.h>

#include <cstdio>

namespace blixard {
namespace {

using namespace std::chrono_literals;

void print_reason(const char* why) { std::fprintf(stderr, "%s\n", why); }

/// Never returns; something else must terminate the process.
[[noreturn]] void hang() {
  while (true) ::pause();
}

[[noreturn]] void signal_during_start(int signal) {
  const stop_signals s(1h, print_reason);
  ::kill(::getpid(), signal);
  hang();
}

TEST(stop_signals, a_node_that_is_not_ready_exits_immediately) {
  for (const int signal : {SIGTERM, SIGINT})
    EXPECT_EXIT(signal_during_start(signal), testing::ExitedWithCode(0),
                "stopped before it was ready");
}

[[noreturn]] void signal_while_serving() {
  stop_signals s(1h, print_reason);
  s.serving();
  pollfd fd{s.fd(), POLLIN, 0};
  const bool early = s.stop_requested() || ::poll(&fd, 1, 0) != 0;
  ::kill(::getpid(), SIGINT);
  s.wait();
  ::_exit(!early && s.stop_requested() && ::poll(&fd, 1, -1) == 1 ? 42 : 1);
}

TEST(stop_signals, a_serving_node_is_notified_and_stops_itself) {
  EXPECT_EXIT(signal_while_serving(), testing::ExitedWithCode(42), "");
}

[[noreturn]] void request_stop_twice() {
  stop_signals s(1h, print_reason);
  s.serving();
  s.request_stop();
  s.wait();
  ::kill(::getpid(), SIGTERM);
  hang();
}

TEST(stop_signals, a_second_signal_forces_an_immediate_exit) {
  EXPECT_EXIT(request_stop_twice(), testing::ExitedWithCode(0), "second stop signal received");
}

[[noreturn]] void hang_while_stopping() {
  stop_signals s(1ms, print_reason);
  s.serving();
  s.request_stop();
  hang();
}

TEST(stop_signals, a_hanging_stop_exits_at_the_deadline) {
  EXPECT_EXIT(hang_while_stopping(), testing::ExitedWithCode(0), "shutdown timed out");
}

[[noreturn]] void extend_deadline() {
  stop_signals s(2s, print_reason);  // enough to reach allow() on a busy machine
  s.serving();
  ::kill(::getpid(), SIGTERM);
  s.wait();
  s.allow(1h);
  ::poll(nullptr, 0, 2200);  // a longer wait would not prove more
  ::_exit(s.signal() == SIGTERM ? 42 : 1);
}

TEST(stop_signals, the_deadline_can_be_extended) {
  EXPECT_EXIT(extend_deadline(), testing::ExitedWithCode(42), "");
}

/// Simulates a closed terminal (SIGHUP) for a node with or without a shell on that terminal.
[[noreturn]] void hang_up(bool on_terminal, bool under_nohup, bool expects_stop) {
  if (under_nohup) ::signal(SIGHUP, SIG_IGN);
  stop_signals s(1h, print_reason, on_terminal);
  s.serving();
  ::kill(::getpid(), SIGHUP);
  if (!expects_stop) ::kill(::getpid(), SIGTERM);
  s.wait();
  ::_exit(s.signal());
}

TEST(stop_signals, sighup_stops_only_a_node_with_a_shell_on_the_terminal) {
  EXPECT_EXIT(hang_up(true, false, true), testing::ExitedWithCode(SIGHUP), "");
  EXPECT_EXIT(hang_up(false, false, false), testing::ExitedWithCode(SIGTERM), "");
  EXPECT_EXIT(hang_up(true, true, false), testing::ExitedWithCode(SIGTERM), "");
}

/// Both the kernel and sshd send SIGHUP for the closed terminal, and then the shell exits.
[[noreturn]] void hang_up_twice() {
  stop_signals s(1h, print_reason, true);
  s.serving();
  ::kill(::getpid(), SIGHUP);
  s.wait();
  ::kill(::getpid(), SIGHUP);
  s.request_stop();
  ::poll(nullptr, 0, 300);  // a longer wait would not prove more
  ::_exit(42);
}

TEST(stop_signals, repeated_sighup_does_not_count_as_a_second_signal) {
  EXPECT_EXIT(hang_up_twice(), testing::ExitedWithCode(42), "");
}

[[noreturn]] void destroy_normally() {
  { const stop_signals never_signalled(1h, print_reason); }
  {
    stop_signals s(1h, print_reason);
    s.serving();
    s.request_stop();
    s.wait();
  }
  ::_exit(42);
}

TEST(stop_signals, can_be_destroyed_with_or_without_a_stop_request) {
  EXPECT_EXIT(destroy_normally(), testing::ExitedWithCode(42), "");
}

}  // namespace
}  // namespace blixard
