// Stops all processes of a VM where they are, and lets them go on: by the freezer of its cgroup
// (version 2), else by SIGSTOP to all that came out of the guard, again and again until nothing of
// them runs.
//
//   freeze ─► stopped, or not within `freeze_within_ms`: then only a kill is sure
//
// A thread that waits in the kernel, as for the sync of a busy disk, counts as stopped once it has
// the signal: it stops before it runs an instruction of its own.
//
// A process that somebody had stopped before stays so. SIGKILL ends a frozen process, too.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <map>
#include <set>
#include <string>

namespace blixard::vm {

class freezer {
 public:
  /// Well within the margin that a leader waits beyond a lease (limits::lease_margin).
  static constexpr std::uint64_t freeze_within_ms = 500;

  /// `cgroup`: the directory of the VM's own one; empty: it has none.
  explicit freezer(std::string cgroup = {}) : cgroup_(std::move(cgroup)) {}

  /// Blocks. False: something may still run.
  [[nodiscard]] bool freeze();
  void thaw();

 private:
  [[nodiscard]] bool freeze_cgroup() const;
  [[nodiscard]] bool stop_all();

  std::string cgroup_;
  bool by_cgroup_ = false;
  std::map<pid_t, std::uint64_t> stopped_;  // by us, with when each began
  std::set<pid_t> told_;                    // threads that have got the signal
};

}  // namespace blixard::vm
