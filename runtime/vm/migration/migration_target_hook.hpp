// A guest that comes with its memory (apps/manual/how-to/migration.md).
//
//   offer ─► a guard whose QEMU waits ─► its processor is the same ─► the stream ─► handed over ─►
//   goes on
//
// Until the guest goes on (vm_common::is_arriving) the lifecycle knows nothing of it: nothing is
// reported, and an end is no failure. Whether it may go on is its guard's to say
// (guard_migration.hpp). If it ends after the cluster has given the VM to this node, the VM starts
// as after a cold move.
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
  /// For the cluster's word about a guest that was found here, or after its state was replaced.
  static constexpr std::uint64_t doubt_ms = 10'000;
  using responder = std::function<void(memory_answer, stream_taker)>;

  migration_target_hook(vm_common& vm, guard_hook& guard, qemu_hook& qemu)
      : vm_hook(vm), guard_(guard), qemu_(qemu) {}

  /// Precondition: `may_ask`, and vm_common::wanted is that VM. Ends in `answer`.
  void take(const migration_request& question, responder answer);
  /// vm_common::wanted is new. `is_ours`: the cluster has the VM on this node.
  void follow(bool is_ours);
  /// It ends, unless follow() comes soon.
  void doubt();
  /// It ends.
  void give_up(const std::string& why);
  /// It has ended, and the VM is another node's.
  [[nodiscard]] bool has_come_to_nothing() const noexcept { return is_over_ && !is_ours_; }

  void heard(const guard_state& before) override;
  void settle() override;
  void ended() override;
  void on_time() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override { return until_ms_; }
  void describe(pb::VmReport_One& report) const override;

 private:
  [[nodiscard]] tl::expected<void, error> start(const migration_request& offer);
  void check_processor();
  void accept();
  void go_on();
  void refuse(const std::string& why);

  guard_hook& guard_;
  qemu_hook& qemu_;
  std::shared_ptr<const machine_shape> shape_;  // until it ends; later answers find it gone
  responder offer_;                             // that is not answered yet
  responder digest_;
  bool is_checking_ = false;
  bool is_ours_ = false;
  bool is_ending_ = false;
  bool is_over_ = false;
  std::optional<std::uint64_t> until_ms_;
};

/// What a guest needs that goes on after its memory was on its way, whether it has come here or has
/// stayed: the locks of its disks, and the time.
class post_migration_hook final : public vm_hook {
 public:
  static constexpr std::uint64_t claim_again_ms = 200;

  post_migration_hook(vm_common& vm, guard_hook& guard, qemu_hook& qemu, agent_hook& agent)
      : vm_hook(vm), guard_(guard), qemu_(qemu), agent_(agent) {}

  /// It waits for claimed().
  [[nodiscard]] bool is_claiming() const noexcept { return is_claiming_; }
  void claimed(const claimed_disks& locks);

  void heard(const guard_state& before) override;
  void settle() override;
  void ended() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;

 private:
  void set_clock();

  guard_hook& guard_;
  qemu_hook& qemu_;
  agent_hook& agent_;
  bool is_claiming_ = false;
  std::uint64_t claim_ms_ = 0;  // not before
  bool has_stood_ = false;      // and its clock is behind
};

}  // namespace blixard::vm
