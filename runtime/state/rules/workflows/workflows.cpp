// See workflows.hpp.
#include "runtime/state/rules/workflows/workflows.hpp"

#include <algorithm>
#include <format>
#include <optional>
#include <string_view>
#include <utility>

#include "messages/domain/error_details.hpp"
#include "messages/domain/levels.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/cluster/drains.hpp"
#include "runtime/state/rules/cluster/tasks.hpp"
#include "runtime/state/rules/vm/power_off.hpp"
#include "runtime/state/tables/required_permissions.hpp"

namespace blixard::state {
namespace {

using step_kind = pb::TaskStep;

void set_vm_lock(fleet& all, std::uint64_t vm, std::uint64_t workflow) {
  const auto old = all.vm(vm_id{vm});
  if (!old || old->workflow() == workflow) return;
  pb::Vm next = *old;
  next.set_workflow(workflow);
  all.put_vm(std::move(next));
}

/// Returns true if the step is complete once its command has been applied.
bool ends_at_once(const pb::TaskStep& step) {
  const auto kind = step.kind();
  return kind == step_kind::ROLL_BACK || kind == step_kind::START || kind == step_kind::SETTING ||
         kind == step_kind::RETIRE;
}

pb::TaskFailure bounded_failure(const pb::TaskFailure& reported) {
  pb::TaskFailure out;
  out.set_code(reported.code());
  out.set_message(bounded(reported.message(), workflow_limits::text_bytes));
  out.set_hint(bounded(reported.hint(), workflow_limits::text_bytes));
  return out;
}

/// Changes one workflow. Each public function stores the result.
class workflow_change : command_context {
 public:
  workflow_change(const command_context& w, pb::Workflow row)
      : command_context(w), row_(std::move(row)) {}

  void begin(pb::TaskStep step) {
    if (step.state() == pb::Task::PENDING) {
      row_.set_next(step.number() + 1);
      row_.add_running(step.number());
    }
    row_.set_has_changed(true);
    step.set_state(pb::Task::RUNNING);
    step.set_attempts(step.attempts() + 1);
    if (ends_at_once(step))
      close(std::move(step), pb::Task::DONE);
    else
      steps().put(std::move(step));
    store();
  }

  void end(pb::TaskStep step, const pb::WorkflowAdvance& report) {
    if (report.has_fetched()) {
      auto& fetched = *step.mutable_fetched() = report.fetched();
      fetched.set_note(bounded(fetched.note(), workflow_limits::text_bytes));
    }
    if (report.has_failure() && !(runs_job(step) && step.has_result()))
      fail(std::move(step), bounded_failure(report.failure()));
    else
      close(std::move(step), pb::Task::DONE);
    store();
  }

  /// A job ends when its node has stopped it. A migration that has begun goes on by itself.
  void cancel() {
    row_.mutable_task()->set_cancelled(true);
    emit_task_event(*this, row_.task(), reason::TASK_TO_STOP);
    cancel_jobs_of(*this, id());
    for (const auto number : std::vector(row_.running().begin(), row_.running().end()))
      if (const auto& step = *find_step(tables, id(), number); !runs_job(step))
        close(step, pb::Task::CANCELLED);
    if (const auto* first = find_step(tables, id(), 0);
        first->kind() == step_kind::DRAIN && first->attempts() != 0 && !first->was_draining()) {
      pb::NodeDrain undo;
      undo.set_node(first->node());
      pb::Answer ignored;
      drain_node(*this, undo, ignored);
    }
    store();
  }

  void abandon(const reason& why) {
    auto& failure = *row_.mutable_task()->mutable_failure();
    failure.Clear();
    failure.set_code(static_cast<std::uint32_t>(errc::unavailable));
    *failure.mutable_why() = why;
    while (!row_.running().empty())
      close(*find_step(tables, id(), row_.running(0)), pb::Task::CANCELLED);
    while (has_next()) close(next(), pb::Task::SKIPPED);
    finish();
  }

 private:
  [[nodiscard]] std::uint64_t id() const { return row_.task().id(); }
  [[nodiscard]] step_table& steps() const { return std::get<step_table>(tables.all); }
  [[nodiscard]] bool has_next() const { return row_.next() < row_.task().step_count(); }
  [[nodiscard]] const pb::TaskStep& next() const { return *find_step(tables, id(), row_.next()); }

  void close(pb::TaskStep step, pb::Task::State how) {
    auto& running = *row_.mutable_running();
    running.erase(std::remove(running.begin(), running.end(), step.number()), running.end());
    row_.set_next(std::max(row_.next(), step.number() + 1));
    row_.mutable_task()->set_steps_done(row_.task().steps_done() + 1);
    step.set_state(how);
    step.clear_request();
    steps().put(std::move(step));
  }

  void fail(pb::TaskStep step, pb::TaskFailure why) {
    const auto code = static_cast<errc>(why.code());
    const bool is_site = row_.task().kind() == pb::Task::SITE_RESTORE;
    *step.mutable_failure() = why;
    if (code == errc::cancelled) {
      row_.mutable_task()->set_cancelled(true);
      return close(std::move(step), pb::Task::CANCELLED);
    }
    // An earlier run of the same command may have restored it just now.
    if (is_site && code == errc::already_exists) return close(std::move(step), pb::Task::SKIPPED);
    if (!step.is_optional() && !row_.task().has_failure())
      *row_.mutable_task()->mutable_failure() = std::move(why);
    if (!step.is_optional() && !(is_site && runs_job(step))) row_.set_is_aborted(true);
    close(std::move(step), pb::Task::FAILED);
  }

  [[nodiscard]] bool should_run(const pb::TaskStep& step) const {
    if (!row_.is_aborted() && !row_.task().cancelled()) return true;
    return step.has_undoes() && find_step(tables, id(), step.undoes())->attempts() != 0;
  }

  void store() {
    while (has_next() && !should_run(next())) close(next(), pb::Task::SKIPPED);
    if (!has_next() && row_.running().empty()) return finish();
    std::get<workflow_table>(tables.all).put(row_);
  }

  void finish() {
    auto task = row_.task();
    const bool is_complete = std::ranges::all_of(steps_of(steps().items(), id()), [](auto* step) {
      return step->state() == pb::Task::DONE;
    });
    task.set_is_problem(task.has_failure() && row_.has_changed());
    set_vm_lock(vms_and_nodes, row_.locked_vm(), 0);
    std::get<workflow_secrets_table>(tables.all).erase(task.key());
    std::get<workflow_table>(tables.all).erase(task.key());
    const auto& failure = task.failure();
    emit_task_event(*this, task,
                    task.has_failure()                 ? reason::TASK_FAILED
                    : task.cancelled() && !is_complete ? reason::TASK_CANCELLED
                                                       : reason::TASK_DONE,
                    failure.message().empty() ? failure.why() : verbatim_reason(failure.message()));
  }

  pb::Workflow row_;
};

/// Returns the step if the entry still applies to it, or null.
const pb::TaskStep* step_to_advance(const machine::tables& t, const pb::WorkflowAdvance& entry) {
  const auto* workflow = find_workflow(t, entry.id());
  const auto* step = workflow != nullptr ? find_step(t, entry.id(), entry.step()) : nullptr;
  if (step == nullptr || step->attempts() != entry.attempts()) return nullptr;
  if (step->state() != pb::Task::RUNNING) return step == due_step(t, *workflow) ? step : nullptr;
  const bool may_repeat =
      step->kind() == step_kind::POWER_OFF ||
      (runs_job(*step) && !step->has_result() && step->attempts() < workflow_limits::job_attempts);
  return entry.what() == pb::WorkflowAdvance::END || may_repeat ? step : nullptr;
}

/// Begins a step that has no command. Its request to a node or to Raft follows.
void begin_request(const command_context& w, const pb::Workflow& workflow, pb::TaskStep step,
                   node_id on, pb::Answer& answer) {
  if (runs_job(step)) {
    if (!w.vms_and_nodes.is_present(on))
      return refuse(answer, errc::unavailable, "node " + to_string(on) + " is not up");
    cancel_jobs_of(w, workflow.task().id(), step.number());
    step.set_node(on.value());
    step.set_incarnation(w.vms_and_nodes.node(on)->incarnation());
  } else {
    permission_check j{workflow.who(), w.tables.permissions_of(workflow.who())};
    j.require(pb::ROLE_ADMIN, everywhere, "removing a node");
    if (const auto& why = j.refusal()) return set_error(answer, *why);
  }
  workflow_change{w, workflow}.begin(std::move(step));
}

bool has_command(const pb::TaskStep& step) {
  return !runs_job(step) && step.kind() != step_kind::LEAVE;
}

/// A step's command is applied afterwards, by apply_step().
void advance_workflow(const command_context& w, const pb::WorkflowAdvance& entry,
                      pb::Answer& answer) {
  const auto* step = step_to_advance(w.tables, entry);
  if (step == nullptr) return refuse(answer, errc::conflict, "that step is not due");
  answer.mutable_done();
  const auto& workflow = *find_workflow(w.tables, entry.id());
  if (entry.what() == pb::WorkflowAdvance::END)
    workflow_change{w, workflow}.end(*step, entry);
  else if (!has_command(*step))
    begin_request(w, workflow, *step, node_id{entry.node()}, answer);
}

bool is_permitted(const machine::tables& t, const pb::Command& c) {
  permission_check j{c.who(), t.permissions_of(c.who())};
  rule_of_command(static_cast<std::uint32_t>(c.op_case()))->needs(t, c, j);
  return !j.refusal();
}

/// Replaces the WorkflowAdvance in `t.scratch`, so that the step's command gets its usual event.
void apply_step(machine::tables& t, const pb::Workflow& workflow, pb::TaskStep step,
                applied_result& out) {
  pb::Command c;
  CHECK(c.ParseFromString(step.request()));
  if (step.kind() == step_kind::POWER_OFF && step.attempts() != 0) c.mutable_power_off_next();
  c.set_time_ms(t.scratch.time_ms());
  *c.mutable_who() = workflow.who();
  if (step.kind() == step_kind::START && is_power_off_planned(t.vms_and_nodes.inventory())) {
    pb::Vm next = *t.vms_and_nodes.vm(vm_id{workflow.locked_vm()});
    next.set_after_power_on(pb::DESIRED_RUNNING);
    t.vms_and_nodes.put_vm(std::move(next));
    return workflow_change{command_context{t}, workflow}.begin(std::move(step));
  }
  if (step.has_undoes() && !is_permitted(t, c)) *c.mutable_who() = t.scratch.who();
  t.scratch = std::move(c);
  t.workflow = workflow.task().id();
  const command_context w{t};
  if (step.kind() == step_kind::ROLL_BACK)
    roll_back_around_newer_disks(t, out);
  else
    t.dispatch(t.scratch, out);
  t.workflow = 0;
  auto& answer = *out.answer;
  if (step.kind() == step_kind::START && static_cast<errc>(answer.error()) == errc::unplaceable) {
    start_when_possible(w, *t.vms_and_nodes.vm(step.tenant(), step.vm()));
    answer.clear_error();
  }
  if (answer.error() != 0) return;
  if (answer.has_power_off()) step.set_progress(answer.power_off().SerializeAsString());
  workflow_change{w, workflow}.begin(std::move(step));
}

/// Returns the workflow that the command is a step of, or whose job has proposed it, or null.
const pb::Workflow* acting_workflow(const machine::tables& t, const pb::Command& c) {
  if (c.has_workflow_advance()) return find_workflow(t, c.workflow_advance().id());
  if (!c.has_backup_return()) return nullptr;
  const auto* job = std::get<task_table>(t.all).find(task_key(c.backup_return().task()));
  return job == nullptr ? nullptr : find_workflow(t, job->part_of());
}

}  // namespace

const pb::Workflow* find_workflow(const machine::tables& t, std::uint64_t id) {
  return std::get<workflow_table>(t.all).find(task_key(id));
}

std::string step_key(std::uint64_t workflow, std::uint32_t number) {
  return std::format("{}/{:04}", task_key(workflow), number);
}

const pb::TaskStep* find_step(const machine::tables& t, std::uint64_t workflow,
                              std::uint32_t number) {
  return std::get<step_table>(t.all).find(step_key(workflow, number));
}

std::vector<const pb::TaskStep*> steps_of(const step_table::tree& all, std::uint64_t workflow) {
  std::vector<const pb::TaskStep*> out;
  const auto prefix = task_key(workflow) + "/";
  all.for_each_from(std::string_view{prefix}, [&](const step_table::item& i) {
    if (!i.message->key().starts_with(prefix)) return false;
    out.push_back(i.message.get());
    return true;
  });
  return out;
}

const pb::TaskStep* due_step(const machine::tables& t, const pb::Workflow& workflow) {
  const auto* step = find_step(t, workflow.task().id(), workflow.next());
  if (step == nullptr || workflow.running().empty()) return step;
  const bool has_room = workflow.running_size() < workflow_limits::steps_at_once;
  return has_room && workflow.running(0) >= step->after() ? step : nullptr;
}

void dispatch_with_workflows(machine::tables& t, applied_result& out) {
  const auto* acting = acting_workflow(t, t.scratch);
  if (acting == nullptr) return t.dispatch(t.scratch, out);
  const auto id = acting->task().id();
  const auto locked = acting->locked_vm();
  set_vm_lock(t.vms_and_nodes, locked, 0);
  t.dispatch(t.scratch, out);
  if (const auto& entry = t.scratch.workflow_advance(); t.scratch.has_workflow_advance() &&
                                                        entry.what() != pb::WorkflowAdvance::END &&
                                                        out.answer->error() == 0)
    if (const auto& step = *find_step(t, id, entry.step()); has_command(step))
      apply_step(t, pb::Workflow{*find_workflow(t, id)}, step, out);
  if (find_workflow(t, id) != nullptr) set_vm_lock(t.vms_and_nodes, locked, id);
}

void store_workflow(const command_context& w, pb::Workflow workflow,
                    std::vector<pb::TaskStep> steps) {
  const auto id = workflow.task().id();
  for (std::uint32_t number = 0; auto& step : steps) {
    step.set_key(step_key(id, number));
    step.set_number(number++);
    step.set_state(pb::Task::PENDING);
    std::get<step_table>(w.tables.all).put(std::move(step));
  }
  set_vm_lock(w.vms_and_nodes, workflow.locked_vm(), id);
  emit_task_event(w, workflow.task(), reason::TASK_BEGUN);
  std::get<workflow_table>(w.tables.all).put(std::move(workflow));
}

void join_workflow(const command_context& w, const pb::Task& wanted, pb::Task& job) {
  const auto* workflow = find_workflow(w.tables, wanted.part_of());
  const auto* step = find_step(w.tables, wanted.part_of(), wanted.step());
  const bool is_its_job = workflow != nullptr && step != nullptr && runs_job(*step) &&
                          step->state() == pb::Task::RUNNING && !step->has_result() &&
                          step->node() == job.node() && step->incarnation() == job.incarnation() &&
                          step->tenant() == job.tenant() && workflow->task().by() == job.by();
  job.set_cancelled(!is_its_job || workflow->task().cancelled());
  if (!is_its_job) return;
  job.set_part_of(wanted.part_of());
  job.set_step(wanted.step());
}

void record_job_result(const command_context& w, const pb::Task& job) {
  const auto* known = find_step(w.tables, job.part_of(), job.step());
  if (known == nullptr || known->state() != pb::Task::RUNNING) return;
  pb::TaskStep step = *known;
  step.set_has_result(true);
  std::get<step_table>(w.tables.all).put(std::move(step));
}

void cancel_workflow(const command_context& w, const pb::Workflow& workflow, pb::Answer& answer) {
  const auto is_leaving = [&](std::uint32_t number) {
    return find_step(w.tables, workflow.task().id(), number)->kind() == step_kind::LEAVE;
  };
  if (std::ranges::any_of(workflow.running(), is_leaving))
    return refuse(answer, errc::invalid_state,
                  "the node is already being removed from the members, which cannot be cancelled");
  if (!workflow.task().cancelled()) workflow_change{w, workflow}.cancel();
}

void cancel_all_workflows(const command_context& w) {
  const auto all = std::get<workflow_table>(w.tables.all).items();
  all.for_each([&](const workflow_table::item& i) {
    pb::Answer ignored;
    if (!i.message->task().cancelled()) cancel_workflow(w, *i.message, ignored);
  });
}

void end_all_workflows(const command_context& w, const describe::reason& why) {
  std::get<workflow_table>(w.tables.all).frozen().items.for_each([&](const auto& i) {
    workflow_change{w, *i.message}.abandon(why);
  });
}

const rule_set& workflow_rules() {
  using c = pb::Command;
  static const rule_set all{
      .commands = {
          {c::kWorkflowStartFieldNumber, workflows_level, proposer::planned, size_check::asked,
           replica_effect::none, data_flow::within_tenant, authorize_workflow_start,
           run<&c::workflow_start, start_workflow>},
          {c::kWorkflowAdvanceFieldNumber, workflows_level, proposer::node, size_check::not_needed,
           replica_effect::none, data_flow::none, needs::nodes_only,
           run<&c::workflow_advance, advance_workflow>},
          {c::kCheckedDrainFieldNumber, workflows_level, proposer::planned, size_check::not_needed,
           replica_effect::migrate, data_flow::none, needs::operator_of_all,
           run<&c::checked_drain, drain_node_if_safe>},
          {c::kNodeRetireFieldNumber, workflows_level, proposer::node, size_check::not_needed,
           replica_effect::none, data_flow::none, needs::admin_of_all, retire_node}}};
  return all;
}

}  // namespace blixard::state
