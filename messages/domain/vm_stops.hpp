// Tells whether a guest is asked to shut down, and from what its node reports, whether it could.
#pragma once

#include <algorithm>
#include <string_view>

#include "messages/domain/vm_job.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard {

/// 0.10.0 stored this text instead of NOT_STOPPED if a disk error kept a guest from shutting down.
inline constexpr std::string_view killed_while_stalled =
    "killed, because the guest could not shut down: ";

/// Returns true if the reason for a stop, or its cause, is that the guest was killed.
[[nodiscard]] inline bool was_killed(const pb::Why& why) {
  for (const auto* at = &why; at != nullptr; at = at->has_because() ? &at->because() : nullptr)
    if (at->code() == pb::Why::NOT_STOPPED || at->said().starts_with(killed_while_stalled))
      return true;
  return false;
}

/// Returns true if the VM's node has paused it, for example because a disk is full.
[[nodiscard]] inline bool is_paused_by_node(const pb::Vm& vm) {
  return vm.phase() == pb::PHASE_PAUSED && vm.desired() == pb::DESIRED_RUNNING && vm.has_why();
}

/// Returns true if the VM is being deleted, and its guest first gets the time to write its caches
/// to a disk that outlives it.
[[nodiscard]] inline bool shuts_down_before_deletion(const pb::Vm& vm) {
  return vm.desired() == pb::DESIRED_DELETED && !vm.force_stop() && !is_job(vm.spec()) &&
         std::ranges::any_of(vm.disks(), [&](const pb::Disk& d) {
           return vm.keep_disks() || d.leaving() || !d.image().empty();
         });
}

}  // namespace blixard
