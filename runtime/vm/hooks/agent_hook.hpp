// The line to a guest's agent: how the other parts ask it.
//
// QEMU knows whether anybody in the guest has opened the agent's port. That is asked first, so a
// guest without an agent costs no deadline.
#pragma once

#include <cstdint>
#include <optional>

#include "runtime/vm/guest/agent.hpp"
#include "runtime/vm/hooks/qemu_hook.hpp"

namespace blixard::vm {

class agent_hook final : public vm_hook {
 public:
  agent_hook(vm_common& vm, qemu_hook& qemu);

  /// Returns at once. `done` is called once, on the supervisor's thread, perhaps before this
  /// returns, and while all parts are there. It may ask again. Errors: see agent_answer.
  void ask(agent_question question, agent_handler done);
  /// It runs in QEMU, and nothing lets it stand still.
  [[nodiscard]] bool guest_runs() const;
  /// For who freezes the guest's file systems.
  [[nodiscard]] guest_agent& channel() noexcept { return agent_; }

  void starts() override { agent_.forget_thaw(); }
  void connected() override { agent_.resume(vm_.now_ms); }
  void ended() override { agent_.reset(); }
  void on_event(fd_role role) override;
  void on_time() override { agent_.work(vm_.now_ms); }
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override { return agent_.deadline(); }

 private:
  qemu_hook& qemu_;
  guest_agent agent_;
};

}  // namespace blixard::vm
