// Performs the steps of a VM start, up to starting the guard:
//
//   wait for snapshots ─► create disks from images ─► wait for a turn ─► claim disks ─► plan,
//   start the guard
//
// Only warm starts take turns (start_queue.hpp). Claiming a disk locks its local replica against
// writes from other nodes. Steps that the VM's disks do not need are skipped. Failures are reported
// to the VM's start/stop state machine (lifecycle.hpp).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "runtime/vm/hooks/devices_hook.hpp"
#include "runtime/vm/hooks/guard_hook.hpp"
#include "runtime/vm/hooks/snapshots_hook.hpp"
#include "runtime/vm/hooks/suspension_hook.hpp"
#include "runtime/vm/hooks/warm_hook.hpp"

namespace blixard::vm {

class vm_start final : public vm_hook {
 public:
  vm_start(vm_common& vm, guard_hook& guard, snapshots_hook& snapshots, suspension_hook& suspension,
           devices_hook& devices, warm_hook& warm)
      : vm_hook(vm),
        guard_(guard),
        snapshots_(snapshots),
        suspension_(suspension),
        devices_(devices),
        warm_(warm) {}
  ~vm_start() override;

  void begin();
  [[nodiscard]] bool is_in_progress() const noexcept { return waits_for_ != step::nothing; }
  /// Cancels the start. Returns false if it is too late because the guard has been started.
  [[nodiscard]] bool cancel();

  /// Receives the progress of vm_environment::make_disks().
  void on_disk_progress(const disk_progress& updates);
  /// Receives the result of vm_environment::claim_disks(): the disks' locks, or an error.
  void on_disks_claimed(const std::vector<std::string>& disks, claimed_disks locks);

  void reconcile() override;
  void on_time() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;

 private:
  enum class step : std::uint8_t { nothing, others, disks, turn, claim };

  void wait(const std::string& reason, step what = step::others);
  /// Returns false if the start has to wait.
  [[nodiscard]] bool take_turn();
  [[nodiscard]] std::string pool_move_blocker() const;
  void start_guard(const std::vector<unique_fd>& disk_locks);
  [[nodiscard]] bool prepare_plan();
  void fail(const error& e, bool is_permanent);
  void abandon_keeping_memory();

  guard_hook& guard_;
  snapshots_hook& snapshots_;
  suspension_hook& suspension_;
  devices_hook& devices_;
  warm_hook& warm_;
  step waits_for_ = step::nothing;
  std::uint64_t poll_ms_ = 0;             // when to check again whether the start may proceed
  std::uint64_t began_ms_ = 0;            // monotonic
  std::vector<std::string> claimed_for_;  // disks of the last claim
  std::string first_disk_;                // identifies the last make_disks() call
};

}  // namespace blixard::vm
