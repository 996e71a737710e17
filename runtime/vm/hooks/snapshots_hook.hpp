// Snapshots of a VM's disks: by its QEMU while it runs, else by whoever asks for one, and then the
// VM does not start before that is done.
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

  /// Ends in order.done. `busy`: what else is done with its disks; empty: nothing.
  void take(snapshot_order order, const std::string& busy);
  /// QEMU has more than the disks' own nodes, and somebody speaks to the guest's agent.
  [[nodiscard]] bool is_under_way() const { return deadline() || memory_.is_under_way(); }
  /// The disks of a VM that does not run are being copied.
  [[nodiscard]] bool holds_disks() const { return !copied_still_.expired(); }
  /// The guest goes on, if it was kept from that.
  void let_go();

  void connected() override;
  void settle() override;
  void on_time() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;

 private:
  [[nodiscard]] std::vector<snapshot_disk> disks_to_keep() const;
  [[nodiscard]] tl::expected<std::shared_ptr<void>, error> lock_disks(snapshot_info& of) const;
  [[nodiscard]] tl::expected<void, error> find_at_rest(snapshot_disk& disk) const;
  [[nodiscard]] std::unique_ptr<disk_snapshot> make(bool runs, bool with_memory = false);
  void take_with_memory(snapshot_order order);
  [[nodiscard]] bool has_held_copy() const;

  qemu_hook& qemu_;
  agent_hook& agent_;
  memory_snapshot_hook& memory_;
  std::unique_ptr<disk_snapshot> snapshot_;  // the last one
  bool clear_ = false;                       // it is not known whether there is one in QEMU
  std::weak_ptr<void> copied_still_;         // held while its disks are copied
};

}  // namespace blixard::vm
