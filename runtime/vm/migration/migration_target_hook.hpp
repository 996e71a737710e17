// The target side of a live migration (apps/manual/how-to/migration.md).
//
//   offer ─► start guard and QEMU ─► compare CPUs ─► receive memory ─► handover ─► guest resumes
//
// Until the guest resumes (vm_common::is_migrating_in), this hook manages the new QEMU instead of
// the VM's start/stop state machine (lifecycle.hpp). During that time the VM's state is not
// reported to the cluster, and an exit of QEMU does not count as a failure of the VM. The guard
// decides whether the guest may resume (guard_migration.hpp). If QEMU exits after the handover, the
// VM boots here as after a cold migration.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "runtime/guard/shared/machine_shape.hpp"
#include "runtime/vm/hooks/agent_hook.hpp"
#include "runtime/vm/hooks/guard_hook.hpp"
#include "runtime/vm/hooks/qemu_hook.hpp"
#include "runtime/vm/migration/memory_channel.hpp"
#include "runtime/vm/migration/migration_request.hpp"

namespace blixard::vm {

class migration_target_hook final : public vm_hook {
 public:
  /// How long the cluster may take to confirm an incoming migration, after a node restart or after
  /// the cluster state was replaced.
  static constexpr std::uint64_t confirmation_timeout_ms = 10'000;
  using responder = std::function<void(memory_response, stream_receiver)>;

  migration_target_hook(vm_common& vm, guard_hook& guard, qemu_hook& qemu, agent_hook& agent)
      : vm_hook(vm), guard_(guard), qemu_(qemu), agent_(agent) {}

  /// Handles the source node's offer, or its request for the memory digest, and passes the result
  /// to `answer`. Precondition: authorize_migration_request() has accepted the request, and
  /// vm_common::wanted holds the cluster's record of the migrating VM.
  void handle_request(const migration_request& request, responder answer);
  /// Called when the VM's desired state (vm_common::wanted) has changed. `is_assigned_here` is true
  /// if the VM is assigned to this node.
  void on_assignment_changed(bool is_assigned_here);
  /// Aborts the migration unless on_assignment_changed() is called within confirmation_timeout_ms.
  void await_confirmation();
  /// Aborts the migration and kills the waiting QEMU.
  void abort_migration(const std::string& why);
  /// Returns true if the migration has failed and the VM is still assigned to another node.
  [[nodiscard]] bool is_abandoned() const noexcept { return has_failed_ && !is_assigned_here_; }

  void on_guard_state(const guard_state& before) override;
  void reconcile() override;
  void on_exit() override;
  void on_time() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override { return deadline_ms_; }
  void add_to_report(pb::VmReport_One& report) const override;

 private:
  [[nodiscard]] tl::expected<void, error> start(const migration_request& offer);
  void check_processor();
  void accept_offer();
  void finish_migration();
  void fail_pending_requests(const std::string& why);

  guard_hook& guard_;
  qemu_hook& qemu_;
  agent_hook& agent_;
  /// Reset when the migration ends, so that late callbacks are dropped.
  std::shared_ptr<const machine_shape> shape_;
  responder offer_responder_;  // set while the source waits for the response to its offer
  responder digest_responder_;
  bool cpu_check_started_ = false;
  bool is_assigned_here_ = false;
  bool is_aborting_ = false;
  bool has_failed_ = false;
  std::optional<std::uint64_t> deadline_ms_;
};

/// Completes a live migration on whichever node the guest resumes, the target or (after a failure)
/// the source. It gives the guard the disk locks and announces the guest's NICs.
class post_migration_hook final : public vm_hook {
 public:
  static constexpr std::uint64_t claim_retry_ms = 200;

  post_migration_hook(vm_common& vm, guard_hook& guard, qemu_hook& qemu, agent_hook& agent)
      : vm_hook(vm), guard_(guard), qemu_(qemu), agent_(agent) {}

  /// Returns true while this hook waits for on_disks_claimed().
  [[nodiscard]] bool is_claiming() const noexcept { return is_claiming_; }
  void on_disks_claimed(const claimed_disks& locks);

  void on_guard_state(const guard_state& before) override;
  void reconcile() override;
  void on_exit() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;

 private:
  guard_hook& guard_;
  qemu_hook& qemu_;
  agent_hook& agent_;
  bool is_claiming_ = false;
  std::uint64_t claim_ms_ = 0;  // earliest time for the next claim
  bool was_paused_ = false;     // the guest's memory was sent or received
};

}  // namespace blixard::vm
