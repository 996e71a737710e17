// Tracks which changes of `vm set` a running VM already has, and which wait for its next start.
// Internal to the state machine.
#pragma once

#include "runtime/state/placement/placement.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// Returns the part of the spec that is applied at start: vcpus, memory and ports. The node may be
/// able to apply changes to them earlier (pb::VmReport.runs_as).
[[nodiscard]] pb::VmSpec start_settings_of(const pb::VmSpec& spec);

/// Records the configuration that the node reports the VM is running with, and applies Vm.next if
/// this run was started with it. `is_down` means that the VM is not running.
void apply_runs_as_report(pb::Vm& vm, const pb::VmReport::One& report, bool is_down);

/// Unassigns a stopped VM from a node that lacks the capacity for its new spec, or that is not
/// eligible for the reason `why`. The VM is placed at its next start, with its old configuration if
/// no node can take the new one.
void leave_unsuitable_node(const command_context& w, pb::Vm& vm, describe::reason why = {});

/// Assigns the VM to `node`, with its new spec if that fits, or else with the configuration that it
/// was running with.
void assign_with_fitting_spec(const command_context& w, pb::Vm& vm, node_id node,
                              const plan_options& options);

}  // namespace blixard::state
