// The thread that freezes a VM at its lease's deadline, whatever the rest of the guard is doing.
//
// The guard's loop normally pauses and freezes the VM itself (lease_watch.hpp). But the loop can be
// waiting for a drive, and the cluster starts the VM elsewhere two seconds after the deadline. This
// thread needs no drive: it reads the locked lease page, and uses only signals and the files of
// /proc and of the VM's cgroup. Its mutex is held for nothing else. It never thaws the VM.
//
// All functions are for the guard's loop.
#pragma once

#include <sys/types.h>

#include <functional>
#include <memory>
#include <mutex>

#include "runtime/base/os/worker.hpp"
#include "runtime/guard/process/child.hpp"
#include "runtime/guard/process/freezer.hpp"
#include "runtime/guard/process/lease_watch.hpp"

namespace blixard::vm {

/// `vm` must not have been reaped, so that its process group id cannot have been reused.
void kill_vm_processes(pid_t vm, const vm_cgroup& group) noexcept;

class fence {
 public:
  /// `vm` leads its process group, and must not be reaped while this object exists. With a null
  /// `lease`, the thread never freezes it.
  fence(pid_t vm, const vm_cgroup& group, std::shared_ptr<const lease_page> lease,
        lease_timer timer);
  ~fence();

  /// Starts the thread. If that fails, the VM must not run.
  [[nodiscard]] worker::outcome start();

  /// Freezes the VM and its relay, unless they are frozen. Returns false if the VM could not be
  /// frozen, and was killed instead.
  [[nodiscard]] bool freeze();
  /// Thaws both, and watches `lease` from now on. Returns false and does nothing if that has
  /// expired.
  [[nodiscard]] bool thaw(std::shared_ptr<const lease_page> lease);
  [[nodiscard]] bool is_frozen();
  /// Signals the VM's process group, unless it is frozen: SIGCONT could thaw it.
  void signal_unless_frozen(int signal);
  /// Sets the function that freezes (true) or thaws the relay. It must not wait.
  void set_relay(std::function<void(bool)> freeze_relay);

 private:
  [[nodiscard]] bool check();
  void freeze_locked();

  const pid_t vm_;
  const vm_cgroup& group_;
  const lease_timer timer_;
  std::mutex mutex_;  // protects all of the following
  std::shared_ptr<const lease_page> lease_;
  std::function<void(bool)> freeze_relay_;
  freezer freezer_;
  bool is_frozen_ = false;
  bool was_killed_ = false;
  worker thread_{"blixard-fence"};
};

}  // namespace blixard::vm
