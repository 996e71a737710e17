// Gives a running guest the read-only disk of `backup attach`, which a job on this node serves.
//
// The disk is not part of the VM's settings, and cannot move with its memory. It is unplugged when
// its job ends, before a migration or a suspend, and when the guest reboots, which might otherwise
// mount it in place of its own file systems.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>

#include "runtime/vm/hooks/guard_hook.hpp"

namespace blixard::vm {

class backup_disk_hook final : public vm_hook {
 public:
  backup_disk_hook(vm_common& vm, guard_hook& guard) : vm_hook(vm), guard_(guard) {}

  /// `is_busy` means that another change of the VM is in progress.
  void handle_request(backup_disk_request request, bool is_busy);
  [[nodiscard]] bool is_plugged() const { return done_ || vm_.has_backup_disk(); }

  void on_reboot() override { job_.reset(); }
  void reconcile() override;
  void on_exit() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;

 private:
  [[nodiscard]] tl::expected<void, error> check_can_attach(bool is_busy) const;

  guard_hook& guard_;
  std::weak_ptr<void> job_;
  std::function<void(tl::expected<void, error>)> done_;  // set until the guest has the disk
  std::uint64_t plug_deadline_ms_ = 0;
  std::uint64_t unplug_ms_ = 0;  // when to ask the guest again
  std::uint64_t poll_ms_ = 0;
};

}  // namespace blixard::vm
