// Attaches, detaches and grows disks while the VM is running (hot-plug).
//
//   1. to detach, the guard unplugs the disk and the guest releases it
//   2. the guard pauses the guest and closes its disks
//   3. the cluster commits the new set of disks (replication::change::refit)
//   4. the guard receives the new disks and resumes the guest
//
// Step 2 is needed only for replicated disks. Such a disk grows by steps 2 and 4, after its file
// has been made longer. Each step is derived from the current state, so a restarted supervisor
// continues where the previous one stopped.
#pragma once

#include <cstdint>
#include <map>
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

  [[nodiscard]] bool is_in_progress() const noexcept { return step_ != step::done; }
  /// Also returns true while QEMU grows a disk.
  [[nodiscard]] bool is_busy() const noexcept { return is_in_progress() || is_growing_; }
  /// Returns true while this hook waits for on_disks_claimed().
  [[nodiscard]] bool is_claiming() const noexcept { return step_ == step::claim; }
  /// Receives the result of vm_environment::claim_disks(): the disks' locks, or an error.
  void on_disks_claimed(const std::vector<std::string>& disks, claimed_disks locks);

  void on_start() override { refused_bytes_.clear(); }
  void reconcile() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;
  void add_to_report(pb::VmReport_One& report) const override;

 private:
  enum class step : std::uint8_t { done, unplug, close, change, claim, send_disks };

  [[nodiscard]] bool can_change_disks();
  [[nodiscard]] bool enter_step_if_due(step next, std::uint64_t every_ms);
  [[nodiscard]] bool lacks_ports() const;
  [[nodiscard]] bool must_change_wait() const;
  [[nodiscard]] bool unplug_detaching_disks();
  void change();
  void claim();
  [[nodiscard]] std::vector<std::string> disks_to_claim() const;
  void send_disks(const std::vector<unique_fd>& locks);
  [[nodiscard]] disk_set list_disks(bool with_locks) const;
  void grow();
  void refuse_growth(const attached_disk& disk, const error& why);
  [[nodiscard]] bool has_grown_file() const;

  guard_hook& guard_;
  qemu_hook& qemu_;
  const snapshots_hook& snapshots_;
  step step_ = step::done;                // the step that was taken last
  std::uint64_t retry_ms_ = 0;            // when to repeat that step
  std::uint32_t failed_attempts_ = 0;     // how often QEMU has rejected the disks
  std::vector<std::string> claimed_for_;  // disks of the last claim
  std::string reason_;                    // why the VM does not have its desired disks
  bool is_growing_ = false;               // a `block_resize` has not been answered yet
  /// By disk id, the size that was refused in this run. The disk grows at the next start.
  std::map<std::string, std::uint64_t> refused_bytes_;
};

}  // namespace blixard::vm
