// Reports whether the working directory of a process VM has files. They are not replicated, so the
// cluster then keeps the VM on this node (runtime/state/core/vm_files.hpp).
//
// The directory is read when it changes, but at most once a second, and when the process has
// exited. If the kernel cannot watch it, it is read every second.
#pragma once

#include <cstdint>
#include <optional>

#include "runtime/vm/hooks/hook.hpp"

namespace blixard::vm {

class work_files_hook final : public vm_hook {
 public:
  using vm_hook::vm_hook;

  void on_start() override { is_watched_ = false; }
  void on_event(fd_role role) override { is_watched_ = is_watched_ && role != fd_role::directory; }
  void reconcile() override;
  void on_exit() override { is_read_ = false; }
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;
  /// Also called when the VM is not alive.
  void add_status(pb::VmReport_One& report) const;

 private:
  [[nodiscard]] bool needs_watch() const;

  bool is_watched_ = false;
  bool is_read_ = false;  // since the last run has ended, or the node has started
  std::uint64_t next_read_ms_ = 0;
  std::optional<bool> has_files_;  // nullopt if the directory could never be read
};

}  // namespace blixard::vm
