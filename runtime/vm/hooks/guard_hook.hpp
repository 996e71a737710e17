// The line to a VM's guard: starts it or takes it over, hears how things are, says words to it, and
// notices its end. That is not the VM's before the lock is free: then nothing of it lives.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "runtime/guard/shared/commands.hpp"
#include "runtime/vm/hooks/hook.hpp"

namespace blixard::vm {

class guard_hook final : public vm_hook {
 public:
  using vm_hook::vm_hook;

  /// The one that an earlier supervisor has started.
  void adopt();
  /// One for vm_.plan. It inherits the locks. Errors: as system_error.
  [[nodiscard]] tl::expected<void, error> start(unique_fd lock,
                                                const std::vector<unique_fd>& disk_locks);
  [[nodiscard]] bool is_there() const noexcept { return static_cast<bool>(control_); }
  /// Sends a command, which may be lost.
  void send(const guard_commands::any& command);
  /// Sends a command with descriptors, all or nothing. Returns false if the socket is full.
  [[nodiscard]] bool send(const guard_commands::any& command, std::span<const int> files);
  void set_paused(bool is_paused) {
    is_paused ? send(guard_commands::pause{}) : send(guard_commands::resume{});
  }
  /// What the cluster has decided about the VM and the copies of its disks; once to each guard.
  void tell_decision();
  /// The same to a guard that has got other disks.
  void tell_decision_again();
  /// The VM. The first time its guard does it, then guard and VM are killed from here.
  void kill();

  void starts() override { kills_ = 0; }
  void on_event(fd_role role) override;
  void on_time() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;

 private:
  void watch_control(unique_fd control);
  void listen();
  void take_state(const guard_state& state);
  void carry_wish();
  void reap();
  void on_end();
  void conclude();
  void clear_stragglers();

  pid_t pid_ = 0;          // 0: no guard
  bool is_child_ = false;  // then it is ours to reap
  unique_fd process_;      // pidfd
  unique_fd control_;
  std::string input_;                         // an unfinished line
  std::string told_decision_;                 // to this guard
  std::uint32_t kills_ = 0;                   // of this attempt
  std::optional<std::uint64_t> wish_ms_;      // its wish is told again
  std::optional<std::uint64_t> conclude_ms_;  // next look whether the lock is free
  std::uint64_t conclude_since_ms_ = 0;
};

}  // namespace blixard::vm
