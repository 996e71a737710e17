// Tasks: long-running operations, who started them, and their progress.
//
// Tasks do not duplicate state. Drains, migrations, resynchronisations and verifications are
// derived from the nodes and VMs involved (task_list.cpp); drains and migrations store only how
// they began (pb::Begun). A job that a node runs for a client is recorded nowhere else, so it has a
// row in the task table:
//
//   TaskBegin ─► row ─► TaskSay (progress) ─► ImageAdd or TaskSay (ended) ─► row is deleted
//                 │                                ▲
//                 ├─ task cancel sets `cancelled` ─┘ the node stops; an ImageAdd is rejected
//                 └─ the node is declared down or restarts ────────────────► row is deleted
//
// Workflows have their own rows too (rules/workflows/workflows.hpp). A task's id is the index of
// the entry that started it. Its start and its end are recorded as events, and the recent finished
// tasks are kept.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// The limit for the jobs of all nodes together. Further jobs run without a task.
inline constexpr std::size_t task_rows_max = 10'000;

// ---------------------------------------------------------------- for other resources' rules

/// Describes the current entry as the start of a task.
[[nodiscard]] pb::Begun current_task_origin(const command_context& w);
/// Starts the migration task. Call it after the current entry has set `move_to`.
void begin_migration_task(const command_context& w, pb::Vm& vm);
/// Makes a migration part of the node's drain. Used for migrations that the leader proposed, away
/// from the node or back to it.
void join_drain(const pb::Node& from, pb::Vm& vm);
/// Starts the drain task for `vms` VMs. Call it after the current entry has set `draining` or
/// `returning`.
void begin_drain(const command_context& w, pb::Node& node, std::uint64_t vms);
/// Records an event for the start or the end of a task. At its end, the task joins the finished
/// ones.
void emit_task_event(const command_context& w, const pb::Task& task, describe::reason::Code what,
                     const describe::reason& cause = {});

/// Returns why that incarnation of the node is no longer working, or an empty reason if it is up.
[[nodiscard]] describe::reason node_gone_reason(const fleet& all, std::uint64_t id,
                                                std::uint64_t incarnation);

/// Returns true if the job's result may still be stored, which is always the case for task 0 (no
/// task). Otherwise writes the error to `answer`.
[[nodiscard]] bool check_task_may_finish(const command_context& w, std::uint64_t task,
                                         pb::Answer& answer);
/// Ends the job successfully, after its result has been stored.
void finish_task(const command_context& w, std::uint64_t task);

/// Cancels the jobs of a workflow, or only those of one of its steps.
void cancel_jobs_of(const command_context& w, std::uint64_t workflow,
                    std::optional<std::uint32_t> step = {});

/// Ends the drains that have finished and, if `nodes_changed`, the jobs whose nodes are gone.
/// Called after each entry that changed nodes or VMs.
void update_tasks(const command_context& w, bool nodes_changed);
/// Ends all jobs and workflows when the state is recovered or restored, because no node of the new
/// cluster runs them.
void end_all_jobs(const command_context& w);

// ---------------------------------------------------------------- task_list.cpp

/// Returns the number of VMs that are on the node or waiting for it.
[[nodiscard]] std::uint64_t vm_count_on(const node_usage& node) noexcept;
/// Returns true if the node has no VMs and no replicas.
[[nodiscard]] bool is_empty(const node_usage& node) noexcept;
/// These describe a task, without its progress and wait reasons.
[[nodiscard]] pb::Task drain_task_of(const pb::Node& node);
[[nodiscard]] pb::Task migration_task_of(const pb::Vm& vm);
[[nodiscard]] pb::Task verify_task_of(const pb::Vm& vm);
[[nodiscard]] pb::Task replica_task_of(const pb::Vm& vm, const pb::Disk::Copy& copy);
/// A task is visible to viewers of its tenant. A task without a tenant is visible to viewers of all
/// tenants.
[[nodiscard]] bool sees(const permissions& caller, const pb::Task& task) noexcept;

/// Answers pb::Query.task_list and pb::Query.task_show.
[[nodiscard]] std::unique_ptr<listing> list_tasks(const machine::tables& t, const pb::Query& query,
                                                  const list_options& options);

}  // namespace blixard::state
