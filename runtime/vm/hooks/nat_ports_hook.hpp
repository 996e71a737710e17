// Opens the published and forwarded ports of a VM on a user-mode network (user_network.hpp).
//
// The ports are not on QEMU's command line, because several nodes can share a host: during a live
// migration, and briefly after a failover, the VM's previous QEMU still holds them. They are added
// through the monitor instead, and a port that is in use is retried every second while the VM runs.
// The guard closes the ports before it freezes the VM, so that another node can open them.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "runtime/vm/hooks/guard_hook.hpp"
#include "runtime/vm/hooks/qemu_hook.hpp"

namespace blixard::vm {

class nat_ports_hook final : public vm_hook {
 public:
  nat_ports_hook(vm_common& vm, guard_hook& guard, qemu_hook& qemu)
      : vm_hook(vm), guard_(guard), qemu_(qemu) {}

  void on_guard_state(const guard_state& before) override;
  void on_qmp_connected() override { start_over(); }
  void reconcile() override;
  void on_exit() override { start_over(); }
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override { return retry_ms_; }
  void add_to_report(pb::VmReport_One& report) const override;

 private:
  static constexpr std::uint64_t retry_every_ms = 1000;
  static constexpr unsigned failures_to_report = 3;

  void start_over();
  void close(const std::string& forward);
  void open(const std::string& forward);

  guard_hook& guard_;
  qemu_hook& qemu_;
  std::shared_ptr<const pb::Vm> applied_vm_;  // the desired state that was last applied
  bool needs_reopen_ = true;  // QEMU may lack ports that the plan lists, so reopen all of them
  int pending_ = 0;           // pending commands that open a port
  std::optional<std::uint64_t> retry_ms_;
  unsigned failures_ = 0;       // consecutive passes in which a port could not be opened
  std::string failed_forward_;  // the last port that could not be opened
};

}  // namespace blixard::vm
