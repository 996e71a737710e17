// Applies commands to a private copy of the tables, to find out what they would do.
//
// No node acts on that copy. So that later commands see what they will see in the cluster, a VM
// that is told to stop or to go away does so at once.
#pragma once

#include <memory>
#include <span>
#include <string>

#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

[[nodiscard]] pb::Answer try_command(machine::tables& copy, const pb::Command& command);
/// Stops at the first command that fails. The answer has its error, and pb::TrialResults. A
/// deletion bypasses the trash, and is marked, if the trash cannot keep the VM or a later command
/// needs its space.
[[nodiscard]] pb::Answer try_commands(machine::tables& copy, std::span<const pb::Command> commands);

/// Returns what has stopped and what is lost in `after`, a copy of `before` to which commands were
/// applied. `answer` is that of the last one. Defined in rules/consequences.cpp.
[[nodiscard]] pb::Consequences consequences_between(const machine::tables& before,
                                                    const machine::tables& after,
                                                    const pb::Who& caller,
                                                    const pb::Answer& answer);
/// Answers the dry run of `cluster remove --no-drain` with what only that node has, at any feature
/// level. Defined in rules/cluster/drain_guards.cpp.
[[nodiscard]] pb::Answer losses_of_forced_removal(const machine::tables& t, const pb::Command& c);
/// Fills in pb::Rule.warning for the response to `rule create`.
/// Defined in rules/network/firewall_rules.cpp.
void show_rule_warning(const machine::tables& t, const permissions& caller, pb::Rule& rule);
/// Returns why deleting the VM would destroy its data at once or soon, or an empty string.
/// Defined in rules/data/trash.cpp.
[[nodiscard]] std::string why_trash_cannot_keep(const machine::tables& t, const pb::Vm& vm);
/// Keeps `apply` from undoing a planned power-off. Defined in rules/vm/power_off.cpp.
void refuse_start_during_power_off(const machine::tables& t, const pb::Command& c,
                                   pb::Answer& answer);

/// Carries a workflow out on the copy, as if its jobs succeeded.
/// Defined in rules/workflows/step_checks.cpp.
void assume_workflow(machine::tables& copy, std::uint64_t id);

/// Like machine::scratch_copy(). A command can also call it, to try its own steps.
[[nodiscard]] std::unique_ptr<machine::tables> scratch_tables(const machine::tables& t);

}  // namespace blixard::state
