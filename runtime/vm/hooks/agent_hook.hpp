// Gives the other hooks access to the guest agent.
//
// The hook first asks QEMU whether the guest has opened the agent's port, so that a request to a
// guest without an agent fails immediately instead of timing out.
#pragma once

#include <cstdint>
#include <optional>

#include "runtime/vm/guest/agent.hpp"
#include "runtime/vm/hooks/qemu_hook.hpp"

namespace blixard::vm {

class agent_hook final : public vm_hook {
 public:
  agent_hook(vm_common& vm, qemu_hook& qemu);

  /// Sends a request without blocking. `done` is called once, on the supervisor's thread and while
  /// all hooks exist, possibly before this function returns. It may send another request. Errors:
  /// see agent_response.
  void submit(agent_request request, agent_handler done);
  /// Returns true if the VM is running in QEMU and is neither paused nor frozen.
  [[nodiscard]] bool guest_runs() const;
  /// Returns the underlying connection, for example to freeze the guest's file systems.
  [[nodiscard]] guest_agent& channel() noexcept { return agent_; }

  void on_start() override {
    if (!vm_.plan.resumes) agent_.forget_thaw();
  }
  void on_qmp_connected() override { agent_.resume(vm_.now_ms); }
  void on_exit() override { agent_.reset(); }
  void on_event(fd_role role) override;
  void on_time() override { agent_.work(vm_.now_ms); }
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override { return agent_.deadline(); }

 private:
  qemu_hook& qemu_;
  guest_agent agent_;
};

}  // namespace blixard::vm
