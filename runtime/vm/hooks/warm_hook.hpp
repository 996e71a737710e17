// A first start from the memory of a snapshot (pb::Vm.warm), or a boot instead, and why.
//
//   files fetched ─► planned ─► the guard loads it ─► renewed by its agent ─► it counts as running
//                       └──────────────┴─────────────────────┴─► it boots
//
// A memory fits only the disks that it was saved with. So it is used only by the start that takes
// them as they were made of the snapshot, which no other start can do again (vm_store::open_disk).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "runtime/guard/shared/memory_file.hpp"
#include "runtime/vm/guest/guest_identity.hpp"
#include "runtime/vm/hooks/agent_hook.hpp"

namespace blixard::vm {

/// Makes the saved machine that of a copy: with its UUID, addresses, disks and forwarded ports.
/// Pure. Errors: errc::conflict, with what a guest would not bear.
[[nodiscard]] tl::expected<void, error> fit_to_copy(memory_header& saved, const qemu_request& copy);

class warm_hook final : public vm_hook {
 public:
  warm_hook(vm_common& vm, const guard_hook& guard, qemu_hook& qemu, agent_hook& agent)
      : vm_hook(vm), guard_(guard), qemu_(qemu), agent_(agent) {}

  /// What has to be on this node before the start, beside its disks.
  [[nodiscard]] std::vector<disk_base> to_fetch();
  /// It is, or why not.
  void fetched(const describe::reason& failure);
  /// As make_plan(): from the memory where that can be.
  [[nodiscard]] tl::expected<launch_plan, error> plan(const launch_context& with);

  void starts() override;
  void heard(const guard_state& before) override;
  void ended() override;
  void on_event(fd_role /*role*/) override { on_time(); }
  void on_time() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;
  void describe(pb::VmReport_One& report) const override;

 private:
  /// pb::WarmStart.planned_index; 0: no such start is planned.
  [[nodiscard]] std::uint64_t planned() const;
  [[nodiscard]] bool has_new_disks() const;
  [[nodiscard]] tl::expected<launch_plan, describe::reason> plan_warm(launch_context with) const;
  [[nodiscard]] bool is_due() const;
  void begin_step();
  void goes_on();
  void boot_instead(describe::reason why);
  void give_up(describe::reason why);

  const guard_hook& guard_;
  qemu_hook& qemu_;
  agent_hook& agent_;
  // Values of planned():
  std::uint64_t ordered_ = 0;
  std::uint64_t fetched_ = 0;
  std::uint64_t given_up_ = 0;
  describe::reason why_cold_;  // of that one
  bool is_untouched_ = false;  // nobody has begun to renew this run's guest
  std::optional<identity_step> step_;
  std::uint64_t until_ms_ = 0;  // of that
};

}  // namespace blixard::vm
