// Starts a VM from the memory of a snapshot (pb::Vm.warm). If that fails, the VM boots instead and
// the reason is reported.
//
//   fetch files ─► plan ─► guard loads memory ─► renew identity ─► running
//                   └──────────────┴───────────────────┴─► on failure: boot
//
// Saved memory is consistent only with the disks that were saved with it. It is therefore used only
// by the first start that opens the disks created from the snapshot (vm_store::open_disk).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "runtime/guard/shared/memory_file.hpp"
#include "runtime/vm/guest/guest_identity.hpp"
#include "runtime/vm/hooks/agent_hook.hpp"

namespace blixard::vm {

/// Adapts the saved machine to a clone: sets the clone's UUID, addresses, disks and forwarded
/// ports. Pure. Errors: errc::conflict, naming a difference that the guest would not tolerate.
[[nodiscard]] tl::expected<void, error> adapt_to_clone(memory_header& saved,
                                                       const qemu_request& clone);

class warm_hook final : public vm_hook {
 public:
  warm_hook(vm_common& vm, const guard_hook& guard, qemu_hook& qemu, agent_hook& agent)
      : vm_hook(vm), guard_(guard), qemu_(qemu), agent_(agent) {}

  /// Returns the memory files that must be fetched before the start, in addition to the disks.
  [[nodiscard]] std::vector<disk_base> to_fetch();
  /// Receives the result of that fetch. `failure` has no code on success.
  void fetched(const describe::reason& failure);
  /// Returns true if the next start is expected to use saved memory.
  [[nodiscard]] bool is_expected() const { return planned() != 0 && abandoned_ != planned(); }
  /// Like make_plan(), but plans a warm start if possible.
  [[nodiscard]] tl::expected<launch_plan, error> plan(const launch_context& context);

  void on_start() override;
  void on_guard_state(const guard_state& before) override;
  void on_exit() override;
  void on_event(fd_role /*role*/) override { on_time(); }
  void on_time() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;
  void add_to_report(pb::VmReport_One& report) const override;

 private:
  /// Returns pb::WarmStart.planned_index, or 0 if no warm start is planned.
  [[nodiscard]] std::uint64_t planned() const;
  [[nodiscard]] bool has_new_disks() const;
  [[nodiscard]] tl::expected<launch_plan, describe::reason> plan_warm(launch_context context);
  [[nodiscard]] bool can_begin_step() const;
  void begin_step();
  void finish_warm_start();
  void boot_instead(describe::reason why);
  void abandon_warm_start(describe::reason why);

  const guard_hook& guard_;
  qemu_hook& qemu_;
  agent_hook& agent_;
  // The values of planned() for which the files were requested, were fetched, or were given up.
  std::uint64_t requested_ = 0;
  std::uint64_t fetched_ = 0;
  std::uint64_t abandoned_ = 0;
  std::uint64_t rolled_back_ = 0;  // the planned() for which no guest has had the disks yet
  describe::reason why_cold_;      // why abandoned_ was set
  bool is_untouched_ = false;      // no supervisor has started to renew this guest's identity
  identity_step::tool_files tool_files_;  // those of the saved memory; empty if unknown
  std::optional<identity_step> step_;
  std::uint64_t step_deadline_ms_ = 0;  // deadline of step_
};

}  // namespace blixard::vm
