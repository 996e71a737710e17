// Opens a point in time of a VM's disks, for a snapshot or a backup to read. If the VM is running,
// its QEMU preserves the old data. Otherwise the VM cannot start until the reader has finished.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "runtime/vm/hooks/agent_hook.hpp"
#include "runtime/vm/hooks/memory_snapshot_hook.hpp"
#include "runtime/vm/hooks/qemu_hook.hpp"
#include "runtime/vm/host/snapshot.hpp"

namespace blixard::vm {

class snapshots_hook final : public vm_hook {
 public:
  snapshots_hook(vm_common& vm, guard_hook& guard, qemu_hook& qemu, agent_hook& agent,
                 memory_snapshot_hook& memory)
      : vm_hook(vm), guard_(guard), qemu_(qemu), agent_(agent), memory_(memory) {}

  /// Starts a snapshot; the result goes to order.done. If `busy` is not empty, it describes a
  /// conflicting operation, and the snapshot is rejected with that text.
  void handle_request(snapshot_request order, const std::string& busy);
  /// Returns true while a snapshot has extra block nodes in QEMU or is using the guest agent.
  [[nodiscard]] bool is_in_progress() const { return deadline() || memory_.is_in_progress(); }
  /// Returns true while the disks of a stopped VM are being copied.
  [[nodiscard]] bool holds_disks() const;
  /// Ends a view whose reader needs long and does not insist (view_lease::is_revocable).
  void revoke();
  /// Resumes and thaws the guest, if a snapshot has paused or frozen it.
  void release_guest();

  void on_qmp_connected() override;
  void reconcile() override;
  void on_time() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;

 private:
  [[nodiscard]] std::vector<disks::view_source> disks_to_snapshot() const;
  [[nodiscard]] bool is_diskless() const;
  [[nodiscard]] bool has_change_maps() const;
  [[nodiscard]] tl::expected<disks::vm_view, error> view_stopped_vm() const;
  [[nodiscard]] tl::expected<void, error> lock_disks(disks::vm_view& of) const;
  [[nodiscard]] tl::expected<void, error> find_stopped_disk(disks::view_source& disk) const;
  [[nodiscard]] std::unique_ptr<disk_snapshot> make_snapshot(bool runs,
                                                             const snapshot_request& order = {});
  void take_with_memory(snapshot_request order);
  [[nodiscard]] bool waits_for_replica() const;

  guard_hook& guard_;
  qemu_hook& qemu_;
  agent_hook& agent_;
  memory_snapshot_hook& memory_;
  std::unique_ptr<disk_snapshot> snapshot_;  // the current or last snapshot
  bool needs_cleanup_ = false;  // QEMU may still have the block nodes of an interrupted snapshot
  std::weak_ptr<disks::view_lease> offline_lease_;  // of the view of a stopped VM
};

}  // namespace blixard::vm
