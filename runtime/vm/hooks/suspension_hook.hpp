// A VM's saved memory, as the supervisor sees to it: whether the file is still the VM's, whether a
// start goes on from it, and what the cluster hears. The guard writes and reads the file
// (runtime/guard/process/memory_saver.hpp).
//
// Each start ends the file before a guest runs: a guard that has loaded it removes it, and before a
// boot it is removed here. A memory that cannot be used is given up only where the host has saved
// it. One that a person has saved holds the start back until the cluster has heard why.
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
  /// `is_busy`: another part is changing the machine, or holds its guest.
  suspension_hook(vm_common& vm, guard_hook& guard, std::function<bool()> is_busy)
      : vm_hook(vm), guard_(guard), is_busy_(std::move(is_busy)) {}

  /// First of all at a start. Why it cannot go ahead now; empty: it can.
  [[nodiscard]] std::string holds_start();
  /// After that: its guest goes on from its memory, by plan_to_resume().
  [[nodiscard]] bool resumes() const noexcept { return file_ && file_->has_value(); }
  /// As make_plan(). The next holds_start() acts on an error.
  [[nodiscard]] tl::expected<launch_plan, error> plan_to_resume(launch_context with);

  /// Also of a VM that does not live.
  void tell(pb::VmReport_One& report) const;

  void starts() override;
  void heard(const guard_state& before) override;
  void settle() override;
  void ended() override;

 private:
  void look();
  [[nodiscard]] std::string why_unusable() const;
  [[nodiscard]] bool discard(const std::string& name);
  void refuse(std::string why);
  [[nodiscard]] bool is_refused() const;
  [[nodiscard]] bool has_guard() const { return guarded_ && vm_.lives(); }
  [[nodiscard]] bool has_guest() const {
    return vm_.is_up() || vm_.lifecycle_state.now() == condition::stalled;
  }
  [[nodiscard]] bool suspends_with_host() const;
  void tell_of_run(pb::MemoryReport& out) const;

  guard_hook& guard_;
  const std::function<bool()> is_busy_;
  bool guarded_ = false;  // vm_.plan and vm_.state are of what lives now
  /// The header of the file, or why that cannot be read; nothing: there is no file.
  std::optional<tl::expected<memory_header, error>> file_;
  // Generations of the VM:
  std::uint64_t looked_at_ = 0;
  std::uint64_t ordered_at_ = 0;  // the guard was told to save, or not to
  std::uint64_t refused_at_ = 0;
  std::string refusal_;    // why the file could not be used
  describe::reason lost_;  // why this run, or the next one, does without
};

}  // namespace blixard::vm
