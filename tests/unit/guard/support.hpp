// What the tests of guards and VMs share: a temporary directory, and waiting for events to a
// deadline (never for time to pass).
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

/// Far more than anything takes, also under a sanitizer on a busy machine.
inline constexpr auto timeout = 180s;

using temp_dir = blixard::test::temporary_directory;

/// Polls (the claim is about another process's files) until it holds or patience ends.
inline bool eventually(const std::function<bool()>& claim) {
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  while (!claim()) {
    if (std::chrono::steady_clock::now() > deadline) return false;
    ::poll(nullptr, 0, 5);
  }
  return true;
}

/// Waits for the end of any process through a pidfd.
inline bool ends(const unique_fd& process) {
  pollfd p{process.get(), POLLIN, 0};
  return !process ||
         ::poll(&p, 1, static_cast<int>(std::chrono::milliseconds(timeout).count())) == 1;
}
/// It lives and is stopped, or frozen with its control group. Or it is a shell that the stop has
/// met in `vfork`: it waits in the kernel for a child that is stopped.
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
