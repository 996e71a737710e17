// What the cluster hears of the end of a job: its exit code and its last output (job_end.hpp).
//
// Both are read from the VM's files, so an end that no node has seen is told all the same.
#pragma once

#include <optional>

#include "messages/schema/jobs.pb.h"
#include "runtime/vm/hooks/hook.hpp"

namespace blixard::vm {

class job_hook final : public vm_hook {
 public:
  explicit job_hook(vm_common& vm) : vm_hook(vm) {}

  /// A start is tried: the files are those of an earlier run.
  void is_started();
  /// Its files are about to go.
  void is_removed();
  /// `vm exec --last` has ended, and its client has had its time to hear that.
  void command_ended(pb::VmEnd end) { of_command_ = std::move(end); }
  /// Also of a VM of which nothing lives.
  void tell(pb::VmReport_One& report) const;

  void ended() override;
  void settle() override;

 private:
  [[nodiscard]] bool is_job() const;
  void read_end();

  bool has_run_ = true;  // the files are those of the last start
  std::optional<pb::VmEnd> of_run_;
  std::optional<pb::VmEnd> of_command_;
};

}  // namespace blixard::vm
