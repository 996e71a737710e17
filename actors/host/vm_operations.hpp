// Measures how long VM operations take on this node, from the change of the desired state to the
// report that completes the operation.
//
//   wanted(vm)    begins a start, stop, pause, resume, restart, delete, or adoption of a running VM
//   seen(report)  finishes the operation and returns its kind, its duration and whether it failed
//
// A restart by the restart policy counts as a start. The class is pure: the caller passes in the
// time.
#pragma once

#include <cstdint>
#include <optional>
#include <unordered_map>

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "metrics/catalogue.hpp"

namespace blixard::actors {

class vm_operations {
 public:
  struct finished_operation {
    metrics::vm_operation what;
    std::uint64_t took_ns = 0;
    bool failed = false;
  };

  /// Records the desired state of a VM on this node. `found` means that the VM was already present
  /// when the process started.
  void wanted(const pb::Vm& vm, bool found, std::uint64_t now_ns);
  /// Records a report from the supervisor. Returns the operation that the report finishes, if any.
  [[nodiscard]] std::optional<finished_operation> seen(const pb::VmReport_One& r,
                                                       std::uint64_t now_ns);

 private:
  struct tracked_vm {
    std::uint64_t generation = 0;  // 0 if not known yet
    std::uint64_t restarts = 0;
    pb::Desired desired = pb::DESIRED_STOPPED;
    std::optional<metrics::vm_operation> in_progress;
    std::uint64_t since_ns = 0;
  };
  [[nodiscard]] static std::optional<metrics::vm_operation> requested_operation(
      const tracked_vm& before, const pb::Vm& vm, bool found);

  std::unordered_map<vm_id, tracked_vm> vms_;
};

}  // namespace blixard::actors
