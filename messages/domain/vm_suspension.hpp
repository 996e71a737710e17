// Predicates on a VM's saved memory (runtime/state/rules/vm/suspension.hpp).
#pragma once

#include <algorithm>
#include <cstdint>

#include "messages/schema/cluster.pb.h"

namespace blixard {

/// Returns true if the VM is not running and its memory is saved on its node. Users see this as a
/// separate phase.
[[nodiscard]] inline bool is_suspended(const pb::Vm& vm) noexcept {
  return vm.has_suspension() && vm.phase() == pb::PHASE_STOPPED;
}

/// Returns true if the node should save the VM's memory instead of shutting it down, or already
/// has.
[[nodiscard]] inline bool should_be_suspended(const pb::Vm& vm) noexcept {
  return vm.has_suspension() && vm.desired() == pb::DESIRED_STOPPED;
}

/// Returns true if the VM passes the list's phase filter. An empty filter matches every VM.
[[nodiscard]] inline bool is_in_phases(const pb::Vm& vm, const pb::VmList& list) noexcept {
  if (list.phases().empty() && !list.suspended()) return true;
  if (is_suspended(vm)) return list.suspended();
  return std::ranges::find(list.phases(), vm.phase()) != list.phases().end();
}

/// Identifies the run of a VM whose memory was saved.
struct saved_run {
  std::uint64_t placed = 0;    // pb::Vm.placed_index
  std::uint64_t restarts = 0;  // pb::Vm.restarts
};

/// Returns true if the VM may resume from that memory. The same rule applies as for a frozen guest:
/// the VM has not been on another node since, and has not been restarted or stopped. The cluster
/// does not need to have a record of the saved memory.
[[nodiscard]] inline bool can_resume_from(const pb::Vm& vm, const saved_run& run) noexcept {
  const bool is_wanted = vm.desired() == pb::DESIRED_RUNNING || vm.desired() == pb::DESIRED_PAUSED;
  return (is_wanted || should_be_suspended(vm)) && run.placed != 0 &&
         run.placed == vm.placed_index() && run.restarts == vm.restarts();
}

}  // namespace blixard
