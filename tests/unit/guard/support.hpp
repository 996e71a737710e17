// Shared helpers for the guard and VM tests: a temporary directory, and functions that wait for a
// condition with a timeout. Tests wait for conditions, never for a fixed time.
#pragma once

#include <gtest/gtest.h>
#include <poll.h>

#include <algorithm>
#include <chrono>
#include <filesystem>
#include <functional>
#include <sstream>
#include <string>

#include "messages/unique_fd.hpp"
#include "runtime/base/os/process.hpp"
#include "runtime/base/os/system.hpp"
#include "tests/unit/base/temporary_directory.hpp"

namespace blixard::vm::test {

using namespace std::chrono_literals;

/// Much longer than any operation takes, even under a sanitizer on a busy machine.
inline constexpr auto timeout = 180s;

using temp_dir = blixard::test::temporary_directory;

/// Polls until the condition holds, and returns false on timeout. Polling is needed because the
/// conditions depend on other processes' files.
inline bool eventually(const std::function<bool()>& condition) {
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  while (!condition()) {
    if (std::chrono::steady_clock::now() > deadline) return false;
    ::poll(nullptr, 0, 5);
  }
  return true;
}

/// Waits on a pidfd until the process exits. Returns false on timeout.
inline bool ends(const unique_fd& process) {
  pollfd p{process.get(), POLLIN, 0};
  return !process ||
         ::poll(&p, 1, static_cast<int>(std::chrono::milliseconds(timeout).count())) == 1;
}
/// Returns true if the process is stopped by a signal or frozen with its cgroup. Also returns true
/// for a shell that was in `vfork` when the stop signal arrived: such a shell waits in the kernel
/// for its stopped child.
inline bool is_paused(std::uint64_t pid) {
  const auto directory = "/proc/" + std::to_string(pid);
  const auto stat = read_file(directory + "/stat", 4096).value_or("");
  if (stat.find(") T ") != std::string::npos) return true;
  if (stat.find(") D ") != std::string::npos &&
      std::ranges::any_of(children_of(static_cast<pid_t>(pid)), is_paused))
    return true;
  std::istringstream mounts{read_file("/proc/self/mountinfo").value_or("")};
  std::istringstream groups{read_file(directory + "/cgroup").value_or("")};
  std::string group;
  while (std::getline(groups, group) && !group.starts_with("0::")) {
  }
  for (std::string line, skip, root, point; std::getline(mounts, line);)
    if (line.find(" - cgroup2 ") != std::string::npos && group.starts_with("0::")) {
      std::istringstream{line} >> skip >> skip >> skip >> root >> point;
      const auto events = read_file(point + group.substr(3) + "/cgroup.events", 256).value_or("");
      if (events.find("frozen 1") != std::string::npos) return true;
    }
  return false;
}
inline bool is_alive(std::uint64_t pid) {
  return process_start_time(static_cast<pid_t>(pid)).has_value();
}
inline unique_fd watch_process(std::uint64_t pid) {
  const auto start = process_start_time(static_cast<pid_t>(pid));
  return start ? open_process(static_cast<pid_t>(pid), *start) : unique_fd{};
}

}  // namespace blixard::vm::test
