// Workflows: operations of several steps, which survive their client and the leader. Users see them
// as tasks (apps/manual/how-to/tasks.md).
//
//   WorkflowStart ─► one row, and one for each step (workflow_plans.cpp)
//                       │
//        ┌─► PENDING ───┴─ BEGIN: applies its command ─► RUNNING ─ END ─► DONE, FAILED, CANCELLED
//        │      │                 or gives its job to a node  │ ▲
//        │      └─► SKIPPED, after a failure or a cancellation └─┘ BEGIN again, if that node fails
//        └─ the next step                     after the last one: a row among the finished tasks
//
// The leader decides when a step begins and ends (step_checks.hpp). The entry that applies a step's
// command also records that, so no step applies twice. The command runs as the workflow's caller,
// whose permissions are checked each time. A refused command changes nothing. The leader reports
// the refusal in an entry of its own, because the wording of errors may differ between versions.
//
// Nothing is undone, except by the steps that say so (pb::TaskStep.undoes). Those also run after a
// failure, a cancellation or a revocation.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/describe/reasons.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

namespace workflow_limits {
inline constexpr std::size_t running = 64;
inline constexpr std::size_t running_per_tenant = 16;
inline constexpr std::size_t steps = 4'000;
inline constexpr int steps_at_once = 4;  // a node handles four requests for targets at a time
inline constexpr std::uint32_t job_attempts = 3;
inline constexpr std::size_t text_bytes = 400;
inline constexpr std::size_t finished_per_kind = 50;
inline constexpr std::size_t finished_steps = 8'000;
}  // namespace workflow_limits

[[nodiscard]] const pb::Workflow* find_workflow(const machine::tables& t, std::uint64_t id);
[[nodiscard]] std::string step_key(std::uint64_t workflow, std::uint32_t number);
[[nodiscard]] const pb::TaskStep* find_step(const machine::tables& t, std::uint64_t workflow,
                                            std::uint32_t number);
/// Returns no steps if those of a finished task are no longer kept.
[[nodiscard]] std::vector<const pb::TaskStep*> steps_of(const step_table::tree& all,
                                                        std::uint64_t workflow);
[[nodiscard]] inline bool runs_job(const pb::TaskStep& step) noexcept {
  return step.kind() == pb::TaskStep::SNAPSHOT || step.kind() == pb::TaskStep::RESTORE;
}
/// Returns the step that may begin now, or null.
[[nodiscard]] const pb::TaskStep* due_step(const machine::tables& t, const pb::Workflow& workflow);

/// Dispatches the command in `t.scratch`, and then the step that it begins, if any.
void dispatch_with_workflows(machine::tables& t, applied_result& out);

/// Adds a new job's row to the workflow that `wanted` names. Cancels the job unless that workflow
/// waits for it.
void join_workflow(const command_context& w, const pb::Task& wanted, pb::Task& job);
/// Records that the result of a workflow's job is stored.
void record_job_result(const command_context& w, const pb::Task& job);
void cancel_workflow(const command_context& w, const pb::Workflow& workflow, pb::Answer& answer);
void cancel_all_workflows(const command_context& w);
/// Lets all workflows fail at once, without undoing anything.
void end_all_workflows(const command_context& w, const describe::reason& why);

// ---------------------------------------------------------------- workflow_plans.cpp

void authorize_workflow_start(const machine::tables& t, const pb::Command& c, permission_check& j);
/// Dispatches the rollback in `t.scratch`. Disks that are newer than the snapshot are detached only
/// within this entry, so nobody can delete them, or back the VM up without them.
void roll_back_around_newer_disks(machine::tables& t, applied_result& out);
void start_workflow(const command_context& w, const pb::WorkflowStart& request, pb::Answer& answer);
/// Stores a new workflow and its steps, and locks its VM. Defined in workflows.cpp.
void store_workflow(const command_context& w, pb::Workflow workflow,
                    std::vector<pb::TaskStep> steps);

// ---------------------------------------------------------------- finished_tasks.cpp

/// Adds a task that has just ended, with its `state` and `failure`, to the recent ones.
void record_finished_task(const command_context& w, pb::Task task);
/// The same for a task that is done, has failed, or else was cancelled.
void record_outcome(const command_context& w, pb::Task task, bool is_done,
                    const describe::reason& failure = {});
/// Does that for the migrations, verifications, suspensions and resynchronisations that the current
/// entry has ended.
void record_finished_vm_tasks(const command_context& w);
[[nodiscard]] const pb::FinishedTask* find_finished_task(const machine::tables& t,
                                                         std::uint64_t id);

}  // namespace blixard::state
