// Runs a guard without a node process, so that tests can check what the guard does on its own and
// what state it records.
#pragma once

#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <string>

#include "runtime/base/os/system.hpp"
#include "runtime/guard/shared/console.hpp"
#include "runtime/guard/shared/qmp.hpp"
#include "runtime/guard/shared/record.hpp"
#include "tests/unit/guard/support.hpp"

namespace blixard::vm::test {

/// Returns the plan of a process VM that runs `script` in a shell.
inline launch_plan shell_plan(const std::string& script) {
  launch_plan plan;
  plan.vm = 1;
  plan.name = "job";
  plan.argv = {"/bin/sh", "-c", script};
  plan.env = {"PATH=/usr/bin:/bin"};
  return plan;
}

class lone_guard {
 public:
  /// Starts a guard in `directory`, which must exist. The guard enforces the lease file plan.lease,
  /// or no lease if that path is empty.
  lone_guard(std::string directory, const launch_plan& plan) : directory_(std::move(directory)) {
    EXPECT_TRUE(write_file(directory_ + "/" + name_of::spec, encode(plan), false));
    const auto listener = listen_unix(directory_, name_of::socket);
    const auto lock = take_lock(directory_ + "/" + name_of::lock);
    const char* const flag = plan.lease.empty() ? "--no-lease" : nullptr;
    pid_ = ::fork();
    if (pid_ != 0) return;
    ::dup2(listener->get(), 13);
    ::dup2(lock->get(), 14);
    ::dup2(13, 3);
    ::dup2(14, 4);
    ::execl(VM_TEST_HELPER, VM_TEST_HELPER, "guard", directory_.c_str(), flag, nullptr);
    ::_exit(99);
  }
  ~lone_guard() {
    if (pid_ != 0) ::kill(pid_, SIGKILL);  // also kills the VM
    if (pid_ != 0) ::waitpid(pid_, nullptr, 0);
  }
  lone_guard(const lone_guard&) = delete;
  lone_guard& operator=(const lone_guard&) = delete;

  void signal(int number) const { ::kill(pid_, number); }
  void send_command(const std::string& word) const {
    const auto control = connect_unix(directory_, name_of::socket);
    ASSERT_TRUE(control);
    const std::string line = word + "\n";
    EXPECT_EQ(::write(control->get(), line.data(), line.size()), static_cast<ssize_t>(line.size()));
  }
  [[nodiscard]] guard_state state() const {
    const auto text = read_file(directory_ + "/" + name_of::state);
    const auto state = text ? decode_state(*text) : tl::unexpected(text.error());
    return state ? *state : guard_state{};
  }
  [[nodiscard]] bool has_printed(const std::string& text) const {
    for (const auto& line : read_tail(directory_ + "/" + name_of::console, 1000))
      if (line.find(text) != std::string::npos) return true;
    return false;
  }
  [[nodiscard]] bool prints(const std::string& text) const {
    return eventually([&] { return has_printed(text); });
  }
  /// Waits for the guard to exit, expects exit status 0, and returns the state that the guard
  /// recorded.
  guard_state end() {
    int status = -1;
    EXPECT_EQ(::waitpid(pid_, &status, 0), pid_);
    EXPECT_EQ(status, 0);
    pid_ = 0;
    EXPECT_EQ(state().phase, guard_phase::exited);
    return state();
  }

 private:
  std::string directory_;
  pid_t pid_ = 0;
};

}  // namespace blixard::vm::test
