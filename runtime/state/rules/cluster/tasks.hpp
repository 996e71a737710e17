// Tasks: what takes its time, who has asked for it, and how far it is.
//
// A task is no second state. Drains, moves, copies and comparisons are read from the nodes and VMs
// that they are about (task_list.cpp); a drain and a move only note how they began (pb::Begun).
// What a node does by itself for a client is nowhere else, so it has a row:
//
//   TaskBegin ─► row ─► TaskSay: how far ─► ImageAdd, or TaskSay: ended ─► the row goes
//                 │                              ▲
//                 ├─ task cancel: `cancelled` ───┘ its node stops; an ImageAdd is refused
//                 └─ its node is declared down, or is started again ─────► the row goes
//
// The id of a task is the index of the entry that began it. Its beginning and its end are events.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// Jobs of all nodes together. One more runs without a task.
inline constexpr std::size_t task_rows_max = 10'000;

// ---------------------------------------------------------------- for the rules of other nouns

/// The entry that is being applied, as the beginning of a task.
[[nodiscard]] pb::Begun begun_now(const at_work& w);
/// The entry that is being applied has set `move_to`.
void begin_move(const at_work& w, pb::Vm& vm);
/// A move that the leader has asked for, from that node or back to it, belongs to its drain.
void join_drain(const pb::Node& from, pb::Vm& vm);
/// The entry that is being applied has set `draining` or `returning`, for so many VMs.
void begin_drain(const at_work& w, pb::Node& node, std::uint64_t vms);
/// Leaves the event that the task has begun, or how it has ended.
void note_task(const at_work& w, const pb::Task& task, describe::reason::Code what,
               const describe::reason& cause = {});

/// Why that life of the node does no work any more; no reason: it does.
[[nodiscard]] describe::reason why_gone(const fleet& all, std::uint64_t id,
                                        std::uint64_t incarnation);

/// Whether what that job has made may still be kept; otherwise the answer says why not. Of no task
/// (0) it may.
[[nodiscard]] bool may_finish(const at_work& w, std::uint64_t task, pb::Answer& answer);
/// It is kept: the job is done.
void finish_task(const at_work& w, std::uint64_t task);

/// After an entry that has changed nodes or VMs: ends the drains that are over, and with
/// `nodes_changed` the jobs whose nodes are gone.
void follow_tasks(const at_work& w, bool nodes_changed);
/// The state becomes that of another cluster, in which nobody works for them.
void end_all_jobs(const at_work& w);

// ---------------------------------------------------------------- task_list.cpp

/// VMs that are on the node, or wait for it.
[[nodiscard]] std::uint64_t seated_on(const node_usage& node) noexcept;
/// No VM, no copy of a disk.
[[nodiscard]] bool is_empty(const node_usage& node) noexcept;
/// What they are, without how far they are and what they wait for.
[[nodiscard]] pb::Task drain_of(const pb::Node& node);
[[nodiscard]] pb::Task move_of(const pb::Vm& vm);
[[nodiscard]] pb::Task verify_of(const pb::Vm& vm);
/// Viewers of its tenant do; of a task without one, viewers of all tenants.
[[nodiscard]] bool sees(const permissions& caller, const pb::Task& task) noexcept;

/// Of pb::Query.task_list, or task_show.
[[nodiscard]] std::unique_ptr<listing> list_tasks(const machine::tables& t, const pb::Query& query,
                                                  const list_options& options);

}  // namespace blixard::state
