// A guest that leaves with its memory (apps/manual/how-to/migration.md): everything before its
// guard takes over.
//
//   the cluster names a try ─► nothing else is under way ─► QEMU says what the machine is
//     ─► the other node has one like it waiting ─► the guard gets the stream (guard_migration.hpp)
//
// From then on it passes on what the guard needs of the other node, and what the cluster is to
// hear.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "runtime/guard/shared/machine_shape.hpp"
#include "runtime/vm/hooks/guard_hook.hpp"
#include "runtime/vm/hooks/qemu_hook.hpp"
#include "runtime/vm/migration/memory_channel.hpp"
#include "runtime/vm/migration/migration_request.hpp"

namespace blixard::vm {

/// Why that run cannot move with its memory; no code: it can. Pure.
[[nodiscard]] describe::reason why_run_stays(const launch_plan& plan, const guard_state& state);

class migration_source_hook final : public vm_hook {
 public:
  static constexpr std::uint64_t after_failure_ms = 2'000;  // for each one of this move
  static constexpr std::uint64_t busy_for_ms = 600'000;     // it waits so long for a snapshot
  static constexpr std::uint64_t offer_again_ms = 20;       // doubled each time
  static constexpr std::uint64_t offer_for_ms = 10'000;     // to a node that is not ready yet
  static constexpr std::uint64_t progress_every_ms = 1'000;

  /// `is_busy`: something else is done with the machine.
  migration_source_hook(vm_common& vm, guard_hook& guard, qemu_hook& qemu,
                        std::function<bool()> is_busy)
      : vm_hook(vm), guard_(guard), qemu_(qemu), is_busy_(std::move(is_busy)) {}

  void heard(const guard_state& before) override;
  void settle() override;
  void ended() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;
  void describe(pb::VmReport_One& report) const override;

 private:
  enum class step : std::uint8_t { none, waits, describes, offers_later, offers, told, over };

  void follow_cluster();
  void describe_machine_now();
  void offer();
  void offered(const memory_answer& answer, const unique_fd& stream);
  void ask_digest();
  void ask(const migration_request& question, std::function<void(memory_answer, unique_fd)> then);
  /// Of this try, here or in its guard; no code: there is none.
  [[nodiscard]] describe::reason failure() const;
  void fail(pb::Why::Code code, const std::string& said);

  guard_hook& guard_;
  qemu_hook& qemu_;
  const std::function<bool()> is_busy_;
  /// The VM's generation. Answers that come for another one find it gone.
  std::shared_ptr<const std::uint64_t> try_;
  node_id to_;
  step step_ = step::none;
  std::uint64_t due_ms_ = 0;    // of waits and offers_later
  std::uint64_t pause_ms_ = 0;  // before the next offer
  std::uint64_t offer_until_ms_ = 0;
  std::string shape_;
  bool asks_digest_ = false;
  describe::reason failure_;
  memory_state shown_;  // to the cluster
  std::uint64_t shown_ms_ = 0;
};

}  // namespace blixard::vm
