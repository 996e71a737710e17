// The node's thread that freezes a VM whose guard has not, for example because it is stopped.
//
//   the lease expires       0.5 s later                1 s later            2 s later
//   the guard freezes       or has killed the VM       the node freezes     the VM starts elsewhere
//
// The node thaws such a VM with its next lease, which it gets only once the VMs that have started
// elsewhere are dead here. It kills a VM only if it cannot freeze it. The guard's own report is
// not consulted, because that precedes the freeze.
//
// Like the guard's fence (runtime/guard/process/fence.hpp), the thread needs no drive: it reads the
// locked lease page, and uses only signals and the files of /proc and of the VM's cgroup. It cannot
// help if the node process is down or stopped too.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <string>

#include "runtime/base/os/worker.hpp"
#include "runtime/guard/process/freezer.hpp"
#include "runtime/guard/process/lease_watch.hpp"

namespace blixard::vm {

/// Thread-safe.
class second_fence {
 public:
  static constexpr std::uint64_t delay_ns = 1'000'000'000;
  enum class action : std::uint8_t { froze, thawed, kills };

  struct target {
    pid_t guard = 0;
    std::uint64_t guard_start = 0;  // as from process_start_time()
    std::string cgroup;             // empty if the VM has none, or it is not known yet
    bool is_frozen = false;         // by an earlier node process
    /// Called on the fence's thread, and must neither wait nor call the fence.
    std::function<void(action)> notify;
  };

  explicit second_fence(std::shared_ptr<const lease_page> lease);
  /// Frozen VMs stay frozen.
  ~second_fence();

  /// Adds a VM or replaces its target, unless the fence has it frozen.
  void watch(std::uint64_t vm, target processes);
  void forget(std::uint64_t vm);

 private:
  struct watched {
    target processes;
    freezer own_freezer;
    bool is_checked = false;  // since the lease expired
  };

  [[nodiscard]] bool check();
  void freeze_all();
  void thaw_all();

  const std::shared_ptr<const lease_page> lease_;
  const lease_timer timer_;
  std::mutex mutex_;  // protects vms_
  std::map<std::uint64_t, watched> vms_;
  worker thread_{"blixard-fence"};
};

}  // namespace blixard::vm
