// What a VM as the cluster knows it says about its saved memory
// (runtime/state/rules/vm/suspension.hpp).
#pragma once

#include <algorithm>
#include <cstdint>

#include "messages/schema/cluster.pb.h"

namespace blixard {

/// Nothing of it runs, and its memory is on its node. People see that as a phase of its own.
[[nodiscard]] inline bool is_suspended(const pb::Vm& vm) noexcept {
  return vm.has_suspension() && vm.phase() == pb::PHASE_STOPPED;
}

/// Its node is to save its memory instead of shutting it down, or has done so.
[[nodiscard]] inline bool is_to_be_suspended(const pb::Vm& vm) noexcept {
  return vm.has_suspension() && vm.desired() == pb::DESIRED_STOPPED;
}

/// Whether it is in one of the phases that a list asks for, if that asks for any.
[[nodiscard]] inline bool is_in_phases(const pb::Vm& vm, const pb::VmList& list) noexcept {
  if (list.phases().empty() && !list.suspended()) return true;
  if (is_suspended(vm)) return list.suspended();
  return std::ranges::find(list.phases(), vm.phase()) != list.phases().end();
}

/// Which run of a VM a memory was saved of.
struct saved_run {
  std::uint64_t placed = 0;    // pb::Vm.placed_index
  std::uint64_t restarts = 0;  // pb::Vm.restarts
};

/// Whether that memory is still the VM's. Saved memory is a guest that stands still, and is judged
/// as one: the VM has been on no other node since, and nobody has told it to begin anew or to end.
/// The cluster need not have heard of it.
[[nodiscard]] inline bool goes_on_from(const pb::Vm& vm, const saved_run& run) noexcept {
  const bool is_wanted = vm.desired() == pb::DESIRED_RUNNING || vm.desired() == pb::DESIRED_PAUSED;
  return (is_wanted || is_to_be_suspended(vm)) && run.placed != 0 &&
         run.placed == vm.placed_index() && run.restarts == vm.restarts();
}

}  // namespace blixard
