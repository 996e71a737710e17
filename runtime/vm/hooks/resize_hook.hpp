// Applies `vm set` to a running VM. The hook changes what it can, and reports what has to wait for
// the next start (pb::VmReport.runs_as). It then asks the guest agent to bring hot-plugged vCPUs
// and memory online.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>

#include "runtime/vm/hooks/agent_hook.hpp"
#include "runtime/vm/hooks/qemu_hook.hpp"
#include "runtime/vm/qemu/resize.hpp"

namespace blixard::vm {

class resize_hook final : public vm_hook {
 public:
  resize_hook(vm_common& vm, qemu_hook& qemu, agent_hook& agent)
      : vm_hook(vm), qemu_(qemu), agent_(agent) {}

  [[nodiscard]] bool is_in_progress() const noexcept { return changing_; }

  void reconcile() override;
  void on_time() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override { return online_ms_; }
  void add_to_report(pb::VmReport_One& report) const override;

 private:
  [[nodiscard]] machine_size wanted() const;
  [[nodiscard]] machine_size present() const;
  void change_machine();
  void record_size(std::uint64_t set_index, const machine_size& size);
  void bring_online(std::size_t kind);

  qemu_hook& qemu_;
  agent_hook& agent_;
  bool changing_ = false;                   // QMP commands are in flight
  std::optional<std::uint64_t> online_ms_;  // when to bring the new resources online in the guest
};

}  // namespace blixard::vm
