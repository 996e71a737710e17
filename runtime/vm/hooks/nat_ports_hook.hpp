// Opens the published and forwarded ports of a VM on a user-mode network (user_network.hpp).
//
// The ports are not on QEMU's command line, because several nodes can share a host: during a live
// migration, and for a moment after a failover, the VM's previous QEMU still has them. They are
// added through the monitor, and one that is taken is tried again each second while the VM runs.
// The guard closes them before it freezes the VM, so that another node can open them.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "runtime/vm/hooks/qemu_hook.hpp"

namespace blixard::vm {

class nat_ports_hook final : public vm_hook {
 public:
  nat_ports_hook(vm_common& vm, qemu_hook& qemu) : vm_hook(vm), qemu_(qemu) {}

  void heard(const guard_state& before) override;
  void connected() override { start_over(); }
  void settle() override;
  void ended() override { start_over(); }
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override { return retry_ms_; }
  void describe(pb::VmReport_One& report) const override;

 private:
  static constexpr std::uint64_t retry_every_ms = 1000;
  static constexpr unsigned failures_to_report = 3;

  void start_over();
  void close(const std::string& forward);
  void open(const std::string& forward);

  qemu_hook& qemu_;
  std::shared_ptr<const pb::Vm> seen_;  // the desired state that was acted on last
  bool is_unsure_ = true;  // QEMU may lack ports that the plan lists: all are opened again
  int under_way_ = 0;      // commands that open a port
  std::optional<std::uint64_t> retry_ms_;
  unsigned failures_ = 0;  // rounds in a row in which a port could not be opened
  std::string refused_;    // the last such port
};

}  // namespace blixard::vm
