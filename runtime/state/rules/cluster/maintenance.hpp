// `cluster maintain`: takes the hosts in turn, so that each can be patched and rebooted.
//
//   CHECKING ─► DRAINING ─► RUNNING_HOOK ─► [REBOOTING] ─► SYNCING ─► RETURNING ─► next node
//
// The state holds one row, with the current step. The leader evaluates the step (check_step()) and
// proposes the result (runtime/consensus/controllers/maintenance_controller.hpp); applying that
// entry begins the next step. Any leader can therefore continue, including after the reboot of the
// previous one. The current node sees the step in its state, has its host run the hook or reboot,
// and reports the outcome (runtime/maintenance/host_agent.hpp).
//
// A maintenance that stops before the hook, or while VMs return, leaves its node in service. In
// between, the state of the host is unknown, so the node stays drained.
#pragma once

#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/describe/reasons.hpp"
#include "runtime/state/core/condition.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

inline constexpr int maintenance_waits_max = 3;

/// Returns the current or last maintenance, or null if there has never been one.
[[nodiscard]] const pb::Maintenance* last_maintenance(const machine::tables& t);
/// Returns null unless a maintenance is in progress.
[[nodiscard]] const pb::Maintenance* running_maintenance(const machine::tables& t);
[[nodiscard]] pb::Task maintenance_task_of(const pb::Maintenance& m);
/// Returns the row for a response, with its texts.
[[nodiscard]] pb::Maintenance shown_maintenance(const machine::tables& t, pb::Maintenance m);

/// Stops the running maintenance, if there is one. `failure` is empty for a cancellation.
void stop_maintenance(const command_context& w, const describe::reason& failure);

/// Marks the last maintenance as cancelled if it has failed at this node, which resolves its alert.
void dismiss_failed_maintenance(const command_context& w, node_id node);

/// Evaluates the current step (maintenance_checks.cpp). O(VMs). Precondition: `m` is running.
[[nodiscard]] pb::MaintenanceUpdate check_step(const machine::tables& t, const pb::Maintenance& m,
                                               const node_observer& observer);

}  // namespace blixard::state
