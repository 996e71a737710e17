// See tasks.hpp.
#include "runtime/state/rules/cluster/tasks.hpp"

#include <algorithm>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "messages/domain/error_details.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/restores.hpp"
#include "runtime/describe/tasks.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/cluster/drains.hpp"
#include "runtime/state/rules/cluster/events.hpp"
#include "runtime/state/rules/cluster/maintenance.hpp"
#include "runtime/state/rules/data/policies.hpp"
#include "runtime/state/rules/data/restores.hpp"
#include "runtime/state/rules/vm/suspension.hpp"
#include "runtime/state/rules/workflows/workflows.hpp"
#include "runtime/state/tables/required_permissions.hpp"

namespace blixard::state {
namespace {

constexpr std::size_t task_name_max_bytes = 256;
constexpr std::size_t task_failure_max_bytes = 400;

task_table& task_rows(const command_context& w) { return std::get<task_table>(w.tables.all); }

std::string task_label(std::uint64_t id) { return "task " + std::to_string(id); }

error no_such_task(std::uint64_t id) {
  return make_error(
      errc::not_found, task_label(id) + " is not running",
      "it may have finished: `event list --from " + std::to_string(id) + "` shows the result");
}

/// Returns an empty string if the caller is anonymous.
std::string name_of_caller(const pb::Who& who) {
  return who.name().empty() && who.node() == 0 ? std::string{} : name_of(who);
}

/// Deletes the job's row and records its end. `task` must be a copy of the row.
void end_job(const command_context& w, const pb::Task& task, reason::Code how,
             const reason& cause = {}) {
  task_rows(w).erase(task.key());
  emit_task_event(w, task, how, cause);
  if (task.kind() == pb::Task::BACKUP_TEST) clear_test(w, task);
}

/// Finds a running task of any kind by its id.
std::optional<pb::Task> find_task(const machine::tables& t, std::uint64_t id) {
  const auto& all = t.vms_and_nodes;
  if (const auto* row = std::get<task_table>(t.all).find(task_key(id))) return *row;
  if (const auto* workflow = find_workflow(t, id)) return workflow->task();
  if (const auto vm = all.vm(all.by<task_index>().with_task(id))) {
    if (vm->suspension().begun().index() == id) return suspension_task_of(*vm);
    return vm->move().index() == id ? migration_task_of(*vm) : verify_task_of(*vm);
  }
  if (const auto* m = running_maintenance(t); m != nullptr && m->begun().index() == id)
    return maintenance_task_of(*m);
  for (const node_id drained : all.drains())
    if (const auto node = all.node(drained); node->drain().index() == id)
      return drain_task_of(*node);
  return std::nullopt;
}

// ---------------------------------------------------------------- permissions

/// Requires the permissions that are needed to start the task.
void require_start_permissions(const pb::Task& task, std::string_view what, permission_check& j) {
  const bool is_cluster_wide = task.tenant().empty() || task.part_of() != 0;
  j.require(pb::ROLE_OPERATOR, is_cluster_wide ? everywhere : task.tenant(), what);
  if (task.source() == pb::Task::FROM_URL) j.require(pb::ROLE_OPERATOR, everywhere, what);
  if (task.source() == pb::Task::FROM_NODE || task.kind() == pb::Task::CLUSTER_BACKUP ||
      task.kind() == pb::Task::REMOVAL || task.kind() == pb::Task::POWER_OFF)
    j.require(pb::ROLE_ADMIN, everywhere, what);
}

void authorize_task_begin(const machine::tables& t, const pb::Command& c, permission_check& j) {
  auto task = c.task_begin().task();
  if (t.level() >= workflows_level) task.clear_part_of();  // see join_workflow()
  require_start_permissions(task, "starting this task", j);
}

/// Also finds a finished task that is still a problem.
std::optional<pb::Task> find_task_to_cancel(const machine::tables& t, std::uint64_t id) {
  if (auto task = find_task(t, id)) return task;
  const auto* row = find_finished_task(t, id);
  return row != nullptr && row->task().is_problem() ? std::optional{row->task()} : std::nullopt;
}

void authorize_task_cancel(const machine::tables& t, const pb::Command& c, permission_check& j) {
  j.require_in_any_tenant(pb::ROLE_OPERATOR, "cancelling a task");
  if (const auto task = find_task_to_cancel(t, c.task_cancel()); task && sees(j.has(), *task))
    require_start_permissions(*task, "cancelling this task", j);
}

void authorize_task_show(const machine::tables& t, const pb::Query& q, permission_check& j) {
  needs::any_role(t, q, j);
  auto task = find_task(t, q.task_show());
  if (const auto* row = task || !q.with_finished() ? nullptr : find_finished_task(t, q.task_show()))
    task = row->task();
  if (!task || !sees(j.has(), *task)) j.refuse(no_such_task(q.task_show()));
}

// ---------------------------------------------------------------- commands

void set_progress(pb::Task& row, const pb::Task::Progress& reported) {
  auto& progress = *row.mutable_progress();
  progress.set_step(reported.step());
  progress.set_done(reported.done());
  progress.set_total(reported.total());
}

int browsed_backups_of(const command_context& w, const std::string& tenant) {
  int out = 0;
  task_rows(w).items().for_each([&](const task_table::item& i) {
    if (i.message->kind() == pb::Task::BROWSE && i.message->tenant() == tenant) ++out;
  });
  return out;
}

void begin_job_task(const command_context& w, const pb::TaskBegin& request, pb::Answer& answer) {
  const auto& wanted = request.task();
  const bool is_job = wanted.kind() >= pb::Task::IMAGE && wanted.kind() <= pb::Task::BACKUP_TEST;
  const bool attaches = wanted.kind() == pb::Task::ATTACH && w.level() >= layers_level;
  const bool browses = wanted.kind() == pb::Task::BROWSE && w.level() >= browsing_level;
  if (!is_job && !attaches && !browses && wanted.kind() != pb::Task::IMPORT)
    return refuse(answer, errc::invalid_argument, "this kind of task is not a node job");
  if (node_gone_reason(w.vms_and_nodes, wanted.node(), wanted.incarnation()).code() !=
      reason::NOTHING)
    return refuse(
        answer, errc::conflict,
        "node " + std::to_string(wanted.node()) +
            w.worded(" is not up with that incarnation", " is not there as that incarnation"));
  if (task_rows(w).items().size() >= task_rows_max)
    return refuse(
        answer, errc::quota_exceeded,
        "the nodes are running " + std::to_string(task_rows_max) + " jobs, which is the limit");
  if (browses && browsed_backups_of(w, wanted.tenant()) >= browse_limits::per_tenant)
    return refuse(answer, errc::quota_exceeded,
                  "this tenant is browsing " + std::to_string(browse_limits::per_tenant) +
                      " backups, the maximum",
                  "cancel one of them: see `task list --kind browse`");
  pb::Task row;
  row.set_id(w.applied.value());
  row.set_key(task_key(row.id()));
  row.set_kind(wanted.kind());
  row.set_by(name_of_caller(w.tables.who));
  row.set_since_ms(w.time_ms);
  row.set_tenant(bounded(wanted.tenant(), task_name_max_bytes));
  row.set_name(bounded(wanted.name(), task_name_max_bytes));
  row.set_vm(bounded(wanted.vm(), task_name_max_bytes));
  if (w.level() >= safe_backups_level)
    row.set_backup_of(bounded(wanted.backup_of(), task_name_max_bytes));
  row.set_node(wanted.node());
  row.set_incarnation(wanted.incarnation());
  row.set_source(wanted.source());
  set_progress(row, wanted.progress());
  if (wanted.part_of() != 0 && w.level() >= workflows_level) join_workflow(w, wanted, row);
  emit_task_event(w, row, reason::TASK_BEGUN);
  *answer.mutable_tasks()->add_items() = row;
  task_rows(w).put(std::move(row));
}

/// Applies a progress or completion report. A report for a task that has already ended is ignored;
/// it is not an error.
void update_job_task(const command_context& w, const pb::TaskSay& updates, pb::Answer& answer) {
  answer.mutable_done();
  const auto* known = task_rows(w).find(task_key(updates.id()));
  if (known == nullptr) return;
  pb::Task row = *known;
  if (!updates.ended()) {
    set_progress(row, updates.progress());
    if (w.level() >= idle_tasks_level)
      row.mutable_progress()->set_idle_until_ms(updates.progress().idle_until_ms());
    task_rows(w).put(std::move(row));
  } else if (updates.error() == 0) {
    end_job(w, row, reason::TASK_DONE);
  } else if (row.cancelled()) {
    end_job(w, row, reason::TASK_CANCELLED);
  } else {
    const bool was_abandoned = updates.error() == static_cast<std::uint32_t>(errc::cancelled);
    end_job(w, row, was_abandoned ? reason::TASK_CANCELLED : reason::TASK_FAILED,
            verbatim_reason(bounded(updates.message(), task_failure_max_bytes)));
  }
}

/// Returns the command that undoes the one that started the task, or an empty command for a job.
pb::Command undo_command_of(const pb::Task& task) {
  pb::Command c;
  if (task.kind() == pb::Task::DRAIN) {
    c.mutable_node_drain()->set_node(task.node());
  } else if (task.kind() == pb::Task::MOVE) {
    c.mutable_vm_move()->set_tenant(task.tenant());
    c.mutable_vm_move()->set_name(task.vm());
  } else if (task.kind() == pb::Task::SUSPEND || task.kind() == pb::Task::RESUME) {
    c.mutable_vm_action()->set_tenant(task.tenant());
    c.mutable_vm_action()->set_name(task.vm());
    c.mutable_vm_action()->set_action(task.kind() == pb::Task::SUSPEND ? pb::VM_RESUME
                                                                       : pb::VM_SUSPEND);
  } else if (task.kind() == pb::Task::VERIFY) {
    c.mutable_disk_verify()->set_tenant(task.tenant());
    c.mutable_disk_verify()->set_name(task.vm());
    c.mutable_disk_verify()->set_abort(true);
  }
  return c;
}

void cancel_task(const command_context& w, const pb::Command& command, applied_result& out) {
  pb::Answer& answer = *out.answer;
  const auto id = command.task_cancel();
  auto task = find_task_to_cancel(w.tables, id);
  if (!task && withdraw_runs(w, id)) return (void)answer.mutable_done();
  if (!task || !sees(w.tables.caller_permissions, *task)) {
    const auto why = no_such_task(id);
    return set_error(answer, why);
  }
  const std::string whole = find_workflow(w.tables, task->part_of()) != nullptr ? "larger task"
                            : task->kind() == pb::Task::DRAIN                   ? "maintenance"
                                                                                : "drain";
  if (task->part_of() != 0 && find_task(w.tables, task->part_of()))
    return refuse(answer, errc::invalid_state,
                  task_label(id) + " is part of a " + whole + ", which would start it again",
                  "`task cancel " + std::to_string(task->part_of()) + "` cancels the " + whole);
  const auto undo = undo_command_of(*task);
  if (task->is_problem()) {
    auto dismissed = *find_finished_task(w.tables, id);
    dismissed.mutable_task()->clear_is_problem();
    std::get<finished_table>(w.tables.all).put(std::move(dismissed));
  } else if (const auto* workflow = find_workflow(w.tables, id)) {
    cancel_workflow(w, *workflow, answer);
  } else if (task->kind() == pb::Task::MAINTENANCE) {
    stop_maintenance(w, {});
  } else if (const auto* rule = rule_of_command(static_cast<std::uint32_t>(undo.op_case()))) {
    rule->run(w, undo, out);
  } else if (!task->cancelled()) {
    task->set_cancelled(true);
    emit_task_event(w, *task, reason::TASK_TO_STOP);
    task_rows(w).put(std::move(*task));
  }
  if (answer.error() == 0) answer.mutable_done();
}

// ---------------------------------------------------------------- automatic termination

/// Ends every job for which `why` returns a reason.
template <class Why>
void end_jobs(const command_context& w, const Why& why) {
  const auto rows = task_rows(w).frozen();
  rows.items.for_each([&](const task_table::item& i) {
    const pb::Task& row = *i.message;
    if (const reason cause = why(row); cause.code() != reason::NOTHING)
      end_job(w, row, row.cancelled() ? reason::TASK_CANCELLED : reason::TASK_FAILED, cause);
  });
}

}  // namespace

reason node_gone_reason(const fleet& all, std::uint64_t id, std::uint64_t incarnation) {
  const auto node = all.node(node_id{id});
  if (!node || node->state() == pb::NODE_LEFT) return make_reason(reason::NODE_REMOVED, {id});
  if (node->incarnation() != incarnation) return make_reason(reason::NODE_BEGAN_ANEW, {id});
  return is_healthy(*node) ? reason{} : make_reason(reason::NODE_DOWN, {id});
}

void emit_task_event(const command_context& w, const pb::Task& task, reason::Code what,
                     const reason& cause) {
  const auto id = std::to_string(task.id());
  emit_event(w, {"task", task.tenant(), id, task.node()},
             because(describe::about(task, what), cause));
  if (what == reason::TASK_BEGUN || what == reason::TASK_TO_STOP) return;
  pb::Task finished = task;
  finished.set_state(what == reason::TASK_DONE     ? pb::Task::DONE
                     : what == reason::TASK_FAILED ? pb::Task::FAILED
                                                   : pb::Task::CANCELLED);
  if (what == reason::TASK_FAILED && !task.has_failure())
    *finished.mutable_failure()->mutable_why() = cause;
  record_finished_task(w, std::move(finished));
}

pb::Begun current_task_origin(const command_context& w) {
  pb::Begun out;
  out.set_index(w.applied.value());
  out.set_time_ms(w.time_ms);
  out.set_by(name_of_caller(w.tables.who));
  out.set_part_of(w.tables.workflow);
  return out;
}

void begin_migration_task(const command_context& w, pb::Vm& vm) {
  if (w.level() >= tasks_level) *vm.mutable_move() = current_task_origin(w);
}

void join_drain(const pb::Node& from, pb::Vm& vm) {
  if (!from.has_drain() || !vm.has_move()) return;
  vm.mutable_move()->set_part_of(from.drain().index());
  vm.mutable_move()->set_by(from.drain().by());
}

void begin_drain(const command_context& w, pb::Node& node, std::uint64_t vms) {
  *node.mutable_drain() = current_task_origin(w);
  node.mutable_drain()->set_vms(vms);
  emit_task_event(w, drain_task_of(node), reason::TASK_BEGUN);
}

bool check_task_may_finish(const command_context& w, std::uint64_t task, pb::Answer& answer) {
  if (task == 0 || w.level() < tasks_level) return true;
  const auto* row = task_rows(w).find(task_key(task));
  if (row == nullptr)
    refuse(answer, errc::invalid_state,
           task_label(task) + " has ended because its node was declared down",
           "run the command again");
  else if (row->cancelled())
    refuse(answer, errc::cancelled, task_label(task) + " was cancelled");
  return row != nullptr && !row->cancelled();
}

void finish_task(const command_context& w, std::uint64_t task) {
  const auto* row = task_rows(w).find(task_key(task));
  if (row == nullptr) return;
  record_job_result(w, *row);
  end_job(w, pb::Task{*row}, reason::TASK_DONE);
}

void cancel_jobs_of(const command_context& w, std::uint64_t workflow,
                    std::optional<std::uint32_t> step) {
  task_rows(w).frozen().items.for_each([&](const task_table::item& i) {
    pb::Task row = *i.message;
    if (row.part_of() != workflow || row.step() != step.value_or(row.step())) return;
    row.set_cancelled(true);
    task_rows(w).put(std::move(row));
  });
}

void update_tasks(const command_context& w, bool nodes_changed) {
  if (w.level() < tasks_level) return;
  update_drains(w);
  if (!nodes_changed) return;
  end_jobs(w, [&](const pb::Task& row) {
    return node_gone_reason(w.vms_and_nodes, row.node(), row.incarnation());
  });
}

void end_all_jobs(const command_context& w) {
  stop_maintenance(w, make_reason(reason::CLUSTER_IS_NEW));
  end_jobs(w, [](const pb::Task&) { return make_reason(reason::CLUSTER_IS_NEW); });
  end_all_workflows(w, make_reason(reason::CLUSTER_IS_NEW));
}

const rule_set& task_rules() {
  using c = pb::Command;
  using q = pb::Query;
  static const rule_set all{
      .commands = {{c::kTaskBeginFieldNumber, tasks_level, proposer::node, size_check::not_needed,
                    replica_effect::none, data_flow::none, authorize_task_begin,
                    run<&c::task_begin, begin_job_task>},
                   {c::kTaskSayFieldNumber, tasks_level, proposer::node, size_check::not_needed,
                    replica_effect::run, data_flow::none, needs::nodes_only,
                    run<&c::task_say, update_job_task>},
                   {c::kTaskCancelFieldNumber, tasks_level, proposer::client,
                    size_check::not_needed, replica_effect::migrate, data_flow::none,
                    authorize_task_cancel, cancel_task}},
      .queries = {
          {.field = q::kTaskListFieldNumber, .needs = needs::any_role, .list = list_tasks},
          {.field = q::kTaskShowFieldNumber, .needs = authorize_task_show, .list = list_tasks}}};
  return all;
}

}  // namespace blixard::state
