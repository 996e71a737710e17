// What the cluster hears of a VM: changes only, and no more of them than its log should carry.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "runtime/describe/reasons.hpp"
#include "runtime/vm/hooks/job_hook.hpp"
#include "runtime/vm/hooks/suspension_hook.hpp"

namespace blixard::vm {

/// How often one VM may be heard of: some reports at once, then one in so many seconds, whatever
/// its guest does. Each is an entry in the cluster's log.
class report_budget {
 public:
  static constexpr std::uint32_t at_once = 10;
  static constexpr std::uint64_t every_ms = 5'000;
  /// False: not before next_ms().
  [[nodiscard]] bool take(std::uint64_t now_ms);
  [[nodiscard]] std::uint64_t next_ms() const noexcept { return since_ms_ + every_ms; }

 private:
  std::uint32_t left_ = at_once;
  std::uint64_t since_ms_ = 0;  // when `left_` last grew, or was full
};

class vm_reports final : public vm_hook {
 public:
  vm_reports(vm_common& vm, const suspension_hook& suspension, const job_hook& job)
      : vm_hook(vm), suspension_(suspension), job_(job) {}

  /// Reports what is new.
  void settle() override;
  /// A report that waits for its budget.
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override { return next_ms_; }

 private:
  [[nodiscard]] pb::VmReport_One all() const;
  [[nodiscard]] describe::reason why_it_is_so(bool host_stops) const;

  const suspension_hook& suspension_;
  const job_hook& job_;
  std::string last_;              // encoded
  std::uint64_t generation_ = 0;  // of that
  report_budget budget_;
  std::optional<std::uint64_t> next_ms_;
};

}  // namespace blixard::vm
