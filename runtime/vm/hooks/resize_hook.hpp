// `vm set` while the VM runs: its node changes what it can, and tells the cluster what is left for
// the next start (pb::VmReport.runs_as). New processors and memory are of use once the guest takes
// them, which its agent is asked to see to.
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

  [[nodiscard]] bool is_under_way() const noexcept { return changing_; }

  void settle() override;
  void on_time() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override { return use_all_ms_; }
  void describe(pb::VmReport_One& report) const override;

 private:
  [[nodiscard]] machine_size wanted() const;
  [[nodiscard]] machine_size present() const;
  void change_machine();
  void is_now(std::uint64_t set_index, const machine_size& size);
  void use_all(std::size_t kind);

  qemu_hook& qemu_;
  agent_hook& agent_;
  bool changing_ = false;                    // QEMU is told what is new
  std::optional<std::uint64_t> use_all_ms_;  // then the guest is told to use what it got
};

}  // namespace blixard::vm
