// Gives a running guest the read-only disk of `backup attach`, which a job on this node serves.
//
// The disk is not part of the VM's settings, and cannot move with its memory. It is unplugged when
// its job ends, before a migration or a suspend, and when the guest reboots, which might otherwise
// mount it in place of its own file systems.
//
// Many of QEMU's commands, such as `stop`, wait for all pending reads, and stall the guest
// meanwhile. A read from a slow target takes minutes. While reads wait, this hook therefore pings
// QEMU. If QEMU does not respond, the job fails them with ENOSPC. QEMU then stops the guest,
// qemu_hook resumes it, and QEMU repeats the reads. The guest sees no error.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>

#include "runtime/vm/hooks/qemu_hook.hpp"

namespace blixard::vm {

class backup_disk_hook final : public vm_hook {
 public:
  backup_disk_hook(vm_common& vm, guard_hook& guard, qemu_hook& qemu)
      : vm_hook(vm), guard_(guard), qemu_(qemu) {}

  /// `is_busy` means that another change of the VM is in progress.
  void handle_request(backup_disk_request request, bool is_busy);
  [[nodiscard]] bool is_plugged() const { return done_ || vm_.has_backup_disk(); }

  void on_reboot() override { has_rebooted_ = true; }
  void reconcile() override;
  void on_exit() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;

 private:
  [[nodiscard]] tl::expected<void, error> check_can_attach(bool is_busy) const;
  [[nodiscard]] bool is_wanted() const { return !job_.expired() && !has_rebooted_; }
  void watch_reads();

  guard_hook& guard_;
  qemu_hook& qemu_;
  std::weak_ptr<backup_reads> job_;
  bool has_rebooted_ = false;
  std::optional<std::uint64_t> ping_ms_;                 // when the unanswered ping was sent
  std::function<void(tl::expected<void, error>)> done_;  // set until the guest has the disk
  std::uint64_t plug_deadline_ms_ = 0;
  std::uint64_t unplug_ms_ = 0;  // when to ask the guest again
  std::uint64_t poll_ms_ = 0;
};

}  // namespace blixard::vm
