// Reports the result of a job to the cluster: its exit code and its last output (job_end.hpp).
//
// Both are read from the VM's files, so the result is reported even if the node process was not
// running when the job exited.
#pragma once

#include <optional>

#include "messages/schema/jobs.pb.h"
#include "runtime/vm/hooks/hook.hpp"

namespace blixard::vm {

class job_hook final : public vm_hook {
 public:
  explicit job_hook(vm_common& vm) : vm_hook(vm) {}

  /// Called when a start is attempted. The VM's files then still describe an earlier run.
  void on_start_attempt();
  /// Called before the VM's files are removed.
  void on_remove();
  /// Called when `vm exec --last` has finished and its client has had time to fetch the result.
  void command_ended(pb::VmEnd end) { command_result_ = std::move(end); }
  /// Adds the result to the report. Unlike add_to_report(), also called when the VM is not alive.
  void add_status(pb::VmReport_One& report) const;

  void on_exit() override;
  void reconcile() override;

 private:
  [[nodiscard]] bool is_job() const;
  void read_result();

  bool has_run_ = true;  // the files describe the most recent start
  std::optional<pb::VmEnd> run_result_;
  std::optional<pb::VmEnd> command_result_;
};

}  // namespace blixard::vm
