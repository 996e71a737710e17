// The connection to a VM's guard. This hook starts or adopts the guard, receives its state, sends
// it commands and detects its exit. The VM counts as exited only once its lock is free, because
// then none of its processes remain. The hook also gives the guard's VM to the second fence.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "runtime/guard/shared/commands.hpp"
#include "runtime/vm/hooks/hook.hpp"
#include "runtime/vm/host/second_fence.hpp"

namespace blixard::vm {

class guard_hook final : public vm_hook {
 public:
  using vm_hook::vm_hook;
  ~guard_hook() override { disarm_fence(); }
  guard_hook(const guard_hook&) = delete;
  guard_hook& operator=(const guard_hook&) = delete;

  /// Connects to a guard that an earlier supervisor started.
  void adopt();
  /// Starts a guard for vm_.plan. The guard inherits the locks. Errors: those of system_error.
  [[nodiscard]] tl::expected<void, error> start(unique_fd lock,
                                                const std::vector<unique_fd>& disk_locks);
  [[nodiscard]] bool is_present() const noexcept { return static_cast<bool>(control_); }
  /// Sends a command, which may be lost.
  void send(const guard_commands::any& command);
  /// Sends a command with descriptors, all or nothing. Returns false if the socket is full.
  [[nodiscard]] bool send(const guard_commands::any& command, std::span<const int> files);
  void set_paused(bool is_paused) {
    is_paused ? send(guard_commands::pause{}) : send(guard_commands::resume{});
  }
  /// Sends the cluster's decision about the VM's node and replicas, unless this guard already has
  /// it.
  void send_decision();
  /// Sends the decision unconditionally, after the guard has received a new set of disks.
  void resend_decision();
  /// Kills the VM. The first call asks the guard to do it; later calls kill guard and VM directly.
  void kill();

  void on_start() override { kills_ = 0; }
  void on_event(fd_role role) override;
  void on_time() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;

 private:
  void watch_control(unique_fd control);
  void receive();
  void apply_state(const guard_state& state);
  void arm_fence(const guard_state& processes, bool is_frozen);
  void disarm_fence();
  void on_fence(second_fence::action done);
  void forward_proposal();
  void reap();
  void on_guard_exit();
  void finish_after_exit();
  void kill_leftovers();

  pid_t pid_ = 0;          // 0 if there is no guard
  bool is_child_ = false;  // if so, this process must reap the guard
  unique_fd process_;      // pidfd
  unique_fd control_;
  /// Set while the fence watches this run. Its late notifications about an earlier run are ignored.
  std::shared_ptr<second_fence*> fence_;
  std::string input_;                         // an incomplete line from the guard
  std::string sent_decision_;                 // the decision last sent to this guard
  std::uint32_t kills_ = 0;                   // calls of kill() during this run
  std::optional<std::uint64_t> proposal_ms_;  // when to resend the guard's proposal
  std::optional<std::uint64_t> conclude_ms_;  // when to check again whether the lock is free
  std::uint64_t conclude_since_ms_ = 0;
};

}  // namespace blixard::vm
