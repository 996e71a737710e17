// Manages the saved memory of a suspended VM. This hook checks that the file still matches the VM,
// decides whether a start resumes from it, and reports to the cluster. The guard writes and reads
// the file (runtime/guard/process/memory_saver.hpp).
//
// Every start removes the file before the guest runs: the guard removes it after loading it, and
// this hook removes it before a boot. Unusable memory is discarded automatically only if it was
// saved for a host shutdown. If a user suspended the VM, the start is blocked and the reason is
// reported. A failure of the host, such as a lack of descriptors, never discards the file.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <utility>

#include "runtime/guard/shared/memory_file.hpp"
#include "runtime/vm/hooks/guard_hook.hpp"

namespace blixard::pb {
class MemoryReport;
}

namespace blixard::vm {

class suspension_hook final : public vm_hook {
 public:
  /// `is_busy` returns true while another hook is changing the machine or has frozen the guest.
  suspension_hook(vm_common& vm, guard_hook& guard, std::function<bool()> is_busy)
      : vm_hook(vm), guard_(guard), is_busy_(std::move(is_busy)) {}

  /// The first step of a start. Returns why the start must wait, or an empty string if it may
  /// proceed.
  [[nodiscard]] std::string start_blocker();
  /// After start_blocker(), returns true if the guest will resume from its memory
  /// (plan_to_resume()).
  [[nodiscard]] bool resumes() const noexcept { return file_ && file_->has_value(); }
  /// Like make_plan(), but for resuming. An error is handled by the next start_blocker().
  [[nodiscard]] tl::expected<launch_plan, error> plan_to_resume(launch_context context);

  /// Adds the memory status to the report. Also called when the VM is not alive.
  void add_status(pb::VmReport_One& report) const;

  void on_start() override;
  void on_guard_state(const guard_state& before) override;
  void reconcile() override;
  void on_exit() override;

 private:
  void inspect_file();
  [[nodiscard]] std::string why_unusable() const;
  [[nodiscard]] std::string host_failure() const;
  void on_load_failure(std::string why, bool is_hosts_fault);
  [[nodiscard]] bool discard(const std::string& name);
  void refuse(std::string why);
  [[nodiscard]] bool is_refused() const;
  [[nodiscard]] bool has_guard() const { return has_current_run_ && vm_.is_alive(); }
  [[nodiscard]] bool has_guest() const {
    return vm_.is_up() || vm_.lifecycle_state.now() == condition::stalled;
  }
  [[nodiscard]] bool suspends_with_host() const;
  void add_run_status(pb::MemoryReport& out) const;

  guard_hook& guard_;
  const std::function<bool()> is_busy_;
  bool has_current_run_ = false;  // vm_.plan and vm_.state describe the current run
  /// The file's header, or the error from reading it. nullopt if there is no file.
  std::optional<tl::expected<memory_header, error>> file_;
  // The VM's generation when the file was last inspected, and at the two events below.
  std::uint64_t inspected_at_ = 0;
  std::uint64_t commanded_at_ = 0;  // the guard was sent `suspend` or `cancel_suspend`
  std::uint64_t refused_at_ = 0;
  std::optional<std::uint64_t> release_deadline_ms_;  // for the guest to release an attached backup
  std::string refusal_;                               // why the file could not be used
  std::string load_failure_;                          // the host's; loading waits until retry_ms_
  std::uint64_t retry_ms_ = 0;
  describe::reason
      discard_reason_;  // why this run, or the next one, boots without the saved memory
};

}  // namespace blixard::vm
