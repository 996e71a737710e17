// Reports a VM's state to the cluster. Only changes are reported, and they are rate-limited because
// each report becomes an entry in the Raft log.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "runtime/describe/reasons.hpp"
#include "runtime/vm/hooks/job_hook.hpp"
#include "runtime/vm/hooks/suspension_hook.hpp"
#include "runtime/vm/hooks/work_files_hook.hpp"

namespace blixard::vm {

/// A token bucket for one VM's reports: a burst, then one report per `every_ms`, whatever the guest
/// does.
class report_budget {
 public:
  static constexpr std::uint32_t burst = 10;
  static constexpr std::uint64_t every_ms = 5'000;
  /// Takes one report from the budget. Returns false if the report must wait until next_ms().
  [[nodiscard]] bool try_consume(std::uint64_t now_ms);
  [[nodiscard]] std::uint64_t next_ms() const noexcept { return since_ms_ + every_ms; }

 private:
  std::uint32_t left_ = burst;
  std::uint64_t since_ms_ = 0;  // when `left_` was last refilled, or was last full
};

class vm_reports final : public vm_hook {
 public:
  vm_reports(vm_common& vm, const suspension_hook& suspension, const job_hook& job,
             const work_files_hook& work_files)
      : vm_hook(vm), suspension_(suspension), job_(job), work_files_(work_files) {}

  /// Sends a report if the VM's state has changed.
  void reconcile() override;
  /// Returns when a report that the budget has delayed may be sent.
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override { return next_ms_; }

 private:
  [[nodiscard]] pb::VmReport_One build_report() const;
  [[nodiscard]] describe::reason current_reason(bool host_stops) const;

  const suspension_hook& suspension_;
  const job_hook& job_;
  const work_files_hook& work_files_;
  std::string last_;                   // the last report, serialized
  std::uint64_t generation_ = 0;       // generation in the last report
  bool was_reported_running_ = false;  // since this node started
  report_budget budget_;
  std::optional<std::uint64_t> next_ms_;
};

}  // namespace blixard::vm
