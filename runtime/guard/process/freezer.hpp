// Freezes and thaws all processes of a VM. It uses the cgroup v2 freezer if possible. Otherwise it
// sends SIGSTOP to all descendants of the guard, repeatedly, until none of them is running. If they
// have not stopped within `freeze_within_ms`, the caller must kill the VM.
//
// A thread that is blocked in the kernel, for example in a sync on a busy disk, counts as stopped
// once it has been signalled: it stops before it executes another user-space instruction.
//
// A process that was already stopped stays stopped after the thaw. SIGKILL also kills a frozen
// process.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <map>
#include <set>
#include <string>

namespace blixard::vm {

class freezer {
 public:
  /// Well below the time that the leader waits after a lease has expired (limits::lease_margin).
  static constexpr std::uint64_t freeze_within_ms = 500;

  /// `cgroup` is the directory of the VM's cgroup, or empty if it has none.
  freezer(pid_t guard, std::string cgroup) : guard_(guard), cgroup_(std::move(cgroup)) {}

  /// Returns true if any process has frozen the VM. For a cgroup the request counts, because the
  /// kernel never reports one as frozen that contains a thread of KVM or vhost.
  [[nodiscard]] bool is_frozen() const;
  /// Freezes the cgroup, or else signals the processes, without waiting.
  void request();
  /// After request(), returns true if the VM is frozen, or is by then (monotonic_ms()).
  [[nodiscard]] bool await_request(std::uint64_t until_ms);
  /// Blocks until the VM is frozen. Returns false if some process may still be running.
  [[nodiscard]] bool freeze();
  void thaw();
  /// Makes thaw() undo a freeze by another process.
  void take_over();

 private:
  [[nodiscard]] bool freeze_cgroup() const;
  [[nodiscard]] bool stop_all();

  pid_t guard_;
  std::string cgroup_;
  bool by_cgroup_ = false;
  std::map<pid_t, std::uint64_t> stopped_;  // processes stopped by us, with their start times
  std::set<pid_t> signalled_;               // threads that have been sent SIGSTOP
};

}  // namespace blixard::vm
