// Corrects a guest's clock after the guest has not run for a while. The clock stops with the guest:
// during a pause, a disk error, an expired lease, a suspend, a memory snapshot or a migration.
//
// This requires the guest agent. A guest without one must correct its clock itself.
#pragma once

#include <cstdint>
#include <optional>

#include "runtime/vm/hooks/agent_hook.hpp"

namespace blixard::vm {

class clock_hook final : public vm_hook {
 public:
  static constexpr int attempts_max = 3;
  static constexpr std::uint64_t timeout_ms = 1000;  // also the interval between attempts

  clock_hook(vm_common& vm, qemu_hook& qemu, agent_hook& agent)
      : vm_hook(vm), qemu_(qemu), agent_(agent) {}

  void on_guard_state(const guard_state& before) override;
  void reconcile() override;
  void on_exit() override { attempts_left_ = 0; }
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;

 private:
  void mark_behind() noexcept;

  qemu_hook& qemu_;
  agent_hook& agent_;
  int attempts_left_ = 0;
  std::uint64_t pauses_ = 0;  // changes with each pause, which makes a pending request obsolete
  std::uint64_t next_attempt_ms_ = 0;
};

}  // namespace blixard::vm
