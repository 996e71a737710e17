// Takes snapshots of a VM's disks. If the VM is running, its QEMU copies the disks. Otherwise the
// caller copies them, and the VM cannot start until the copy is complete.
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
  snapshots_hook(vm_common& vm, qemu_hook& qemu, agent_hook& agent, memory_snapshot_hook& memory)
      : vm_hook(vm), qemu_(qemu), agent_(agent), memory_(memory) {}

  /// Starts a snapshot; the result goes to order.done. If `busy` is not empty, it describes a
  /// conflicting operation, and the snapshot is rejected with that text.
  void handle_request(snapshot_request order, const std::string& busy);
  /// Returns true while a snapshot has extra block nodes in QEMU or is using the guest agent.
  [[nodiscard]] bool is_in_progress() const { return deadline() || memory_.is_in_progress(); }
  /// Returns true while the disks of a stopped VM are being copied.
  [[nodiscard]] bool holds_disks() const { return !offline_copy_.expired(); }
  /// Resumes and thaws the guest, if a snapshot has paused or frozen it.
  void release_guest();

  void on_qmp_connected() override;
  void reconcile() override;
  void on_time() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;

 private:
  [[nodiscard]] std::vector<snapshot_disk> disks_to_snapshot() const;
  [[nodiscard]] tl::expected<std::shared_ptr<void>, error> lock_disks(snapshot_info& of) const;
  [[nodiscard]] tl::expected<void, error> find_stopped_disk(snapshot_disk& disk) const;
  [[nodiscard]] std::unique_ptr<disk_snapshot> make_snapshot(bool runs, bool with_memory = false);
  void take_with_memory(snapshot_request order);
  [[nodiscard]] bool waits_for_replica() const;

  qemu_hook& qemu_;
  agent_hook& agent_;
  memory_snapshot_hook& memory_;
  std::unique_ptr<disk_snapshot> snapshot_;  // the current or last snapshot
  bool needs_cleanup_ = false;  // QEMU may still have the block nodes of an interrupted snapshot
  std::weak_ptr<void> offline_copy_;  // alive while the disks of a stopped VM are being copied
};

}  // namespace blixard::vm
