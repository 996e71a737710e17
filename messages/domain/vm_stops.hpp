// Tells whether a guest could shut down, from what its node reports.
#pragma once

#include <string_view>

#include "messages/schema/cluster.pb.h"

namespace blixard {

/// Begins a node's report on a guest that a disk error kept from shutting down.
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

}  // namespace blixard
