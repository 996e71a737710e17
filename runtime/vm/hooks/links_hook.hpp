// Tells the guest which of its NICs are disconnected (VmSpec.disconnected), as if their cables were
// unplugged. The host also keeps their taps down, from before the guest starts.
#pragma once

#include <optional>
#include <vector>

#include "runtime/vm/hooks/qemu_hook.hpp"

namespace blixard::vm {

class links_hook final : public vm_hook {
 public:
  links_hook(vm_common& vm, qemu_hook& qemu) : vm_hook(vm), qemu_(qemu) {}

  void on_qmp_connected() override { applied_.clear(); }
  void reconcile() override;

 private:
  qemu_hook& qemu_;
  /// Whether each link is up. Unknown at first, because it may come from saved memory or from an
  /// earlier supervisor.
  std::vector<std::optional<bool>> applied_;
};

}  // namespace blixard::vm
