// The source side of a live migration (apps/manual/how-to/migration.md), up to the point where the
// guard takes over.
//
//   the cluster starts an attempt ─► wait for other operations ─► query QEMU for the machine shape
//     ─► offer it to the target ─► pass the stream to the guard (guard_migration.hpp)
//
// After that, the hook fetches the target's memory digest if the guard needs it, and reports the
// progress to the cluster.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "runtime/guard/shared/machine_shape.hpp"
#include "runtime/vm/hooks/agent_hook.hpp"
#include "runtime/vm/hooks/guard_hook.hpp"
#include "runtime/vm/hooks/qemu_hook.hpp"
#include "runtime/vm/migration/memory_channel.hpp"
#include "runtime/vm/migration/migration_request.hpp"

namespace blixard::vm {

/// Returns why this run cannot be live-migrated, or a reason without a code if it can. Pure.
[[nodiscard]] describe::reason why_not_migratable(const launch_plan& plan,
                                                  const guard_state& state);

class migration_source_hook final : public vm_hook {
 public:
  static constexpr std::uint64_t after_failure_ms = 2'000;   // delay per failed attempt
  static constexpr std::uint64_t busy_timeout_ms = 600'000;  // longest wait for other operations
  static constexpr std::uint64_t offer_retry_ms = 20;        // first retry delay; doubles each time
  static constexpr std::uint64_t offer_timeout_ms =
      10'000;  // longest wait for the target to be ready
  static constexpr std::uint64_t progress_every_ms = 1'000;

  /// `is_busy` returns true while another operation is using the machine.
  migration_source_hook(vm_common& vm, guard_hook& guard, qemu_hook& qemu, agent_hook& agent,
                        std::function<bool()> is_busy)
      : vm_hook(vm), guard_(guard), qemu_(qemu), agent_(agent), is_busy_(std::move(is_busy)) {}

  void on_guard_state(const guard_state& before) override;
  void reconcile() override;
  void on_exit() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;
  void add_to_report(pb::VmReport_One& report) const override;

 private:
  enum class step : std::uint8_t {
    none,
    waiting,
    describing,
    retrying_offer,
    offering,
    sending,
    over
  };

  void update_attempt();
  void describe_machine_now();
  void offer();
  void on_offer_response(const memory_response& answer, const unique_fd& stream);
  void request_digest();
  void submit(const migration_request& request,
              std::function<void(memory_response, unique_fd)> then);
  /// Returns why this attempt failed, here or in the guard. The reason has no code if it has not
  /// failed.
  [[nodiscard]] describe::reason failure() const;
  void fail(pb::Why::Code code, const std::string& detail);

  guard_hook& guard_;
  qemu_hook& qemu_;
  agent_hook& agent_;
  const std::function<bool()> is_busy_;
  /// The VM's generation, which identifies the attempt. Callbacks hold a weak pointer to it, so
  /// that responses to an earlier attempt are dropped.
  std::shared_ptr<const std::uint64_t> attempt_;
  node_id target_;
  step step_ = step::none;
  std::uint64_t due_ms_ = 0;          // for the steps `waiting` and `retrying_offer`
  std::uint64_t offer_delay_ms_ = 0;  // delay before the next offer
  std::uint64_t offer_until_ms_ = 0;
  std::string shape_;
  bool digest_requested_ = false;
  describe::reason failure_;
  memory_state reported_;  // the progress last reported to the cluster
  std::uint64_t reported_ms_ = 0;
};

}  // namespace blixard::vm
