// Disks that come and go while their VM runs.
//
//   detach  the guest lets go of it (guard) ─┐
//   attach  the cluster says that it may ────┴─► the guest stands still, its disks are closed
//     ─► the cluster changes them (replication::change::refit) ─► the guard has the new ones, the
//     guest goes on and finds them
//
// Each step follows from what is true by now, so that a supervisor that was started in between goes
// on where the last one was. Disks without copies need no standstill.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "runtime/vm/hooks/guard_hook.hpp"
#include "runtime/vm/hooks/qemu_hook.hpp"
#include "runtime/vm/hooks/snapshots_hook.hpp"

namespace blixard::vm {

class disks_hook final : public vm_hook {
 public:
  disks_hook(vm_common& vm, guard_hook& guard, qemu_hook& qemu, const snapshots_hook& snapshots)
      : vm_hook(vm), guard_(guard), qemu_(qemu), snapshots_(snapshots) {}

  [[nodiscard]] bool is_under_way() const noexcept { return step_ != step::done; }
  /// It waits for claimed().
  [[nodiscard]] bool is_claiming() const noexcept { return step_ == step::claim; }
  /// These disks are the VM's own, or why not.
  void claimed(const std::vector<std::string>& disks, claimed_disks locks);

  void settle() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;
  void describe(pb::VmReport_One& report) const override;

 private:
  enum class step : std::uint8_t { done, unplug, close, change, claim, tell };

  [[nodiscard]] bool is_possible();
  [[nodiscard]] bool is_due(step next, std::uint64_t every_ms);
  [[nodiscard]] bool let_go();
  void change();
  void claim();
  [[nodiscard]] std::vector<std::string> disks_to_claim() const;
  void tell(const std::vector<unique_fd>& locks);
  [[nodiscard]] fitted_disks all_of_them(bool with_locks) const;
  void grow();
  void grow(const std::string& disk, const std::string& node, std::uint64_t bytes);

  guard_hook& guard_;
  qemu_hook& qemu_;
  const snapshots_hook& snapshots_;
  step step_ = step::done;                // the last one
  std::uint64_t again_ms_ = 0;            // then it is taken again
  std::uint32_t in_vain_ = 0;             // times that its QEMU did not take the disks
  std::vector<std::string> claimed_for_;  // disks of the last claim
  std::string reason_;                    // why it has not those that it is to have
};

}  // namespace blixard::vm
