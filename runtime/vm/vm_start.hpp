// A start, as far as something comes before the guard:
//
//   copied for a snapshot ─► made of images ─► claimed from other nodes ─► planned, guard started
//
// Each step that a VM's disks do not need is left out. What fails is told to the lifecycle.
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
  vm_start(vm_common& vm, guard_hook& guard, const snapshots_hook& snapshots,
           suspension_hook& suspension, devices_hook& devices, warm_hook& warm)
      : vm_hook(vm),
        guard_(guard),
        snapshots_(snapshots),
        suspension_(suspension),
        devices_(devices),
        warm_(warm) {}

  void begin();
  [[nodiscard]] bool is_under_way() const noexcept { return waits_for_ != step::nothing; }
  /// False: it is too late for that, its guard was started.
  [[nodiscard]] bool cancel() noexcept;

  /// News of the disks that are made of images for this VM.
  void disks_are(const disks_made& updates);
  /// These disks are its own, or why not.
  void claimed(const std::vector<std::string>& disks, claimed_disks locks);

  void on_time() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;

 private:
  enum class step : std::uint8_t { nothing, others, made, claimed };

  void start_guard(const std::vector<unique_fd>& disk_locks);
  [[nodiscard]] bool make_plan_of_it();
  void fail(const error& e, bool hopeless);
  void keeps_memory();

  guard_hook& guard_;
  const snapshots_hook& snapshots_;
  suspension_hook& suspension_;
  devices_hook& devices_;
  warm_hook& warm_;
  step waits_for_ = step::nothing;
  std::uint64_t look_ms_ = 0;             // whether others are done with the VM
  std::vector<std::string> claimed_for_;  // disks of the last claim
};

}  // namespace blixard::vm
