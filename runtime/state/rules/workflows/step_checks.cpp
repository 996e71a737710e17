// See step_checks.hpp.
#include "runtime/state/rules/workflows/step_checks.hpp"

#include <algorithm>
#include <array>
#include <string>
#include <utility>

#include "messages/domain/error_details.hpp"
#include "messages/domain/principal.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/describe/reasons.hpp"
#include "runtime/state/core/node_names.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/usability.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/rules/cluster/drains.hpp"
#include "runtime/state/rules/cluster/tasks.hpp"
#include "runtime/state/rules/workflows/workflows.hpp"
#include "runtime/state/tables/dry_run.hpp"

namespace blixard::state {
namespace {

class workflow_step_check {
 public:
  workflow_step_check(const machine::tables& t, const active_step& at)
      : t_(t), all_(t.vms_and_nodes), workflow_(*at.workflow), step_(*at.step) {}

  [[nodiscard]] step_action action(bool is_started) const {
    if (step_.state() == pb::Task::PENDING) return runs_job(step_) ? assign() : begin();
    if (runs_job(step_)) return watch_job(is_started);
    if (step_.kind() == pb::TaskStep::POWER_OFF) return watch_power_off();
    if (step_.kind() == pb::TaskStep::DRAIN) return watch_drain();
    if (step_.kind() == pb::TaskStep::LEAVE) return watch_removal();
    const auto vm = all_.vm(step_.tenant(), step_.vm());
    if (!vm) return failed(make_error(errc::not_found, "the VM was deleted or renamed"));
    if (step_.kind() != pb::TaskStep::STOP) return watch_move(*vm);
    return vm->phase() == pb::PHASE_STOPPED ? step_action{done()} : step_action{};
  }

  [[nodiscard]] std::optional<pb::WorkflowAdvance> outcome(const pb::Answer& answer) const {
    const auto code = static_cast<errc>(answer.error());
    // A job that its node does not know is started again. Raft has one change at a time, and may
    // have committed this one already.
    constexpr std::array passing{errc::ok,         errc::no_leader,       errc::not_leader,
                                 errc::overloaded, errc::timeout,         errc::unavailable,
                                 errc::conflict,   errc::leadership_lost, errc::connection_lost,
                                 errc::not_found};
    const bool is_refusal = !std::ranges::contains(passing, code);
    if (runs_job(step_) && has_lost_its_node()) return std::nullopt;
    if (code == errc::not_found && step_.has_result()) return done();
    if (code == errc::overloaded && runs_job(step_) && workflow_.task().cancelled() && !has_job())
      return failed(make_error(errc::cancelled, "cancelled"));
    if (is_refusal) return failed(make_error(code, answer.message(), answer.hint()));
    const auto& job = answer.job();
    if (!job.ended()) return std::nullopt;
    auto out = job.error() == 0
                   ? done()
                   : failed(make_error(static_cast<errc>(job.error()), job.message(), job.hint()));
    if (job.has_fetched()) *out.mutable_fetched() = job.fetched();
    return out;
  }

 private:
  [[nodiscard]] pb::WorkflowAdvance entry(pb::WorkflowAdvance::What what) const {
    pb::WorkflowAdvance out;
    out.set_id(workflow_.task().id());
    out.set_step(step_.number());
    out.set_attempts(step_.attempts());
    out.set_what(what);
    return out;
  }
  [[nodiscard]] pb::WorkflowAdvance done() const { return entry(pb::WorkflowAdvance::END); }
  [[nodiscard]] pb::WorkflowAdvance failed(const error& why) const {
    auto out = done();
    out.mutable_failure()->set_code(static_cast<std::uint32_t>(why.code));
    out.mutable_failure()->set_message(why.message);
    auto hint = why.hint;
    if (step_.kind() == pb::TaskStep::SNAPSHOT && stored_job().snapshot().before_rollback())
      hint += std::string{hint.empty() ? "" : "; "} + "--discard gives the present state up";
    out.mutable_failure()->set_hint(std::move(hint));
    return out;
  }
  [[nodiscard]] std::string sentence(const reason& why) const {
    return describe::sentence_for(why, limits::level, names_of(all_.inventory()));
  }

  /// Returns what the step's command answers on the copy.
  [[nodiscard]] pb::Answer try_to_begin(machine::tables& copy) const {
    pb::Command c;
    c.set_time_ms(t_.time_ms);
    *c.mutable_workflow_advance() = entry(pb::WorkflowAdvance::BEGIN);
    return try_command(copy, principal::of_node(node_id{UINT64_MAX}).signs(std::move(c)));
  }
  [[nodiscard]] pb::WorkflowAdvance begin_unless_refused(const pb::Answer& tried) const {
    if (tried.error() == 0) return entry(pb::WorkflowAdvance::BEGIN);
    return failed(error_in(tried));
  }
  [[nodiscard]] pb::WorkflowAdvance begin() const {
    return begin_unless_refused(try_to_begin(*scratch_tables(t_)));
  }

  // ---------------------------------------------------------------- jobs

  [[nodiscard]] pb::JobStart stored_job() const {
    pb::JobStart out;
    CHECK(out.ParseFromString(step_.request()));
    return out;
  }

  /// Returns the nodes that could run the job, the best first. Empty means any.
  [[nodiscard]] std::vector<std::uint64_t> candidates(const pb::JobStart& job) const {
    const auto& fetch = job.restore();
    const auto& wishes = fetch.restore();
    if (fetch.copy().is_selected() && !wishes.replace()) return {fetch.copy().node()};
    const auto vm = all_.vm(step_.tenant(), step_.vm());
    if (!vm || !(job.has_snapshot() || (wishes.replace() && !wishes.accept_loss())))
      return {wishes.nodes().begin(), wishes.nodes().end()};
    auto out = healthy_idle_replicas(*vm, all_.inventory());
    if (vm->node() != 0) out.push_back(vm->node());
    for (const auto node : locations_of(*vm, t_.level())) out.push_back(node);
    std::ranges::stable_partition(out, [&](auto node) { return node == fetch.copy().node(); });
    return out;
  }

  [[nodiscard]] pb::WorkflowAdvance assign() const {
    const auto job = stored_job();
    auto nodes = candidates(job);
    const auto& fetch = job.restore();
    const bool needs_its_node =
        job.has_snapshot() || fetch.restore().replace() || fetch.copy().is_selected();
    if (nodes.empty() || !needs_its_node)
      all_.inventory().nodes.for_each([&](const node_usage& n) { nodes.push_back(n.id.value()); });
    const auto node =
        std::ranges::find_if(nodes, [this](auto id) { return all_.is_present(node_id{id}); });
    if (node == nodes.end())
      return failed(
          make_error(errc::unavailable, "no node that has the data is up", "see `node list`"));
    auto out = entry(pb::WorkflowAdvance::BEGIN);
    out.set_node(*node);
    return out;
  }

  [[nodiscard]] bool has_job() const {
    bool out = step_.has_result();
    std::get<task_table>(t_.all).items().for_each([&](const task_table::item& i) {
      out = out ||
            (i.message->part_of() == workflow_.task().id() && i.message->step() == step_.number());
    });
    return out;
  }

  [[nodiscard]] reason why_node_is_gone() const {
    return node_gone_reason(all_, step_.node(), step_.incarnation());
  }
  [[nodiscard]] bool has_lost_its_node() const {
    return why_node_is_gone().code() != reason::NOTHING;
  }

  [[nodiscard]] step_action watch_job(bool is_started) const {
    if (has_lost_its_node()) {
      if (step_.has_result()) return done();
      if (workflow_.task().cancelled()) return failed(make_error(errc::cancelled, "cancelled"));
      if (step_.attempts() < workflow_limits::job_attempts) return assign();
      return failed(make_error(errc::unavailable,
                               "its node has failed " + std::to_string(step_.attempts()) +
                                   " times; the last time, " + sentence(why_node_is_gone())));
    }
    const auto id = hash_of(object_kind::named, step_.attempts(), step_.key()).low | 1U;
    pb::Query q;
    if (is_started || step_.has_result()) {
      q.set_job_show(id);
      return q;
    }
    *q.mutable_who() = workflow_.who();
    auto& job = *q.mutable_job_start() = stored_job();
    job.set_id(id);
    job.set_lasts(true);
    job.set_workflow(workflow_.task().id());
    job.set_step(step_.number());
    if (job.has_restore()) complete(*job.mutable_restore());
    return q;
  }

  /// Adds the secrets, and drops the planned nodes that have failed since.
  void complete(pb::BackupFetch& fetch) const {
    if (const auto* secrets = std::get<workflow_secrets_table>(t_.all).find(workflow_.task().key()))
      *fetch.mutable_from() = secrets->target();
    auto& nodes = *fetch.mutable_restore()->mutable_nodes();
    const auto is_gone = [this](std::uint64_t id) { return !all_.is_present(node_id{id}); };
    nodes.erase(std::remove_if(nodes.begin(), nodes.end(), is_gone), nodes.end());
  }

  // ---------------------------------------------------------------- commands that take time

  [[nodiscard]] step_action watch_move(const pb::Vm& vm) const {
    if (vm.move_to() != 0 || vm.has_arrival()) return {};
    const bool is_replica = step_.kind() == pb::TaskStep::MOVE_REPLICA;
    if (is_replica ? replica_on(vm, node_id{step_.node()}) == nullptr : vm.node() != step_.node()) {
      const bool has_reason =
          !is_replica && vm.moved().index() > workflow_.task().id() && vm.moved().has_why();
      return failed(make_error(errc::invalid_state,
                               has_reason ? sentence(vm.moved().why()) : "it was undone",
                               "`cluster rebalance` shows what remains"));
    }
    return has_extra_replica(vm) ? step_action{} : step_action{done()};
  }

  [[nodiscard]] step_action watch_power_off() const {
    const auto copy = scratch_tables(t_);
    const auto tried = try_to_begin(*copy);
    if (tried.error() != 0 || tried.power_off().SerializeAsString() != step_.progress())
      return begin_unless_refused(tried);
    const auto& left = tried.power_off();
    if (left.stopping() + left.waiting() == 0) return done();
    return copy->vms_and_nodes.sum() == all_.sum() ? step_action{} : begin_unless_refused(tried);
  }

  /// What cannot leave the node is for the next step to judge.
  [[nodiscard]] step_action watch_drain() const {
    const auto node = all_.node(node_id{step_.node()});
    if (!node || node->removed() || !is_healthy(*node)) return done();
    if (!node->draining()) return failed(make_error(errc::cancelled, "the drain was ended"));
    if (is_moving_last_deleted_replica(t_, node_id{node->id()})) return {};
    if (!node->has_drain()) return done();
    pb::Query q;
    *q.mutable_who() = principal::of_node(node_id{UINT64_MAX}).who();
    q.set_task_show(node->drain().index());
    pb::Answer shown;
    t_.answer(q, shown);
    return std::ranges::any_of(shown.tasks().items(), &pb::Task::is_stuck) ? step_action{done()}
                                                                           : step_action{};
  }

  /// Raft cannot refuse a change that is committed, so the guard is repeated just before it.
  [[nodiscard]] step_action watch_removal() const {
    const node_id id{step_.node()};
    if (const auto node = all_.node(id); !node || node->removed()) return done();
    if (const auto why = obstacle_to_removal(t_, id)) return failed(*why);
    pb::AdminRequest request;
    request.set_remove(id.value());
    *request.mutable_who() = workflow_.who();
    return request;
  }

  const machine::tables& t_;
  const fleet& all_;
  const pb::Workflow& workflow_;
  const pb::TaskStep& step_;
};

/// Applies a step to a copy of the state as if its job had succeeded, and nothing had to be
/// awaited.
pb::Answer assume_step(machine::tables& copy, const active_step& at) {
  pb::Command c;
  c.set_time_ms(copy.time_ms);
  auto& entry = *c.mutable_workflow_advance();
  entry.set_id(at.workflow->task().id());
  entry.set_step(at.step->number());
  entry.set_attempts(at.step->attempts());
  const auto kind = at.step->kind();
  const bool is_assumed = at.step->state() == pb::Task::RUNNING || runs_job(*at.step) ||
                          kind == pb::TaskStep::RETIRE || kind == pb::TaskStep::LEAVE;
  constexpr std::uint32_t rounds_max =
      64;  // a guest that is being suspended never ends on the copy
  pb::PowerOffProgress left;
  const bool repeats = left.ParseFromString(at.step->progress()) && left.waiting() != 0 &&
                       at.step->attempts() < rounds_max;
  entry.set_what(is_assumed && !repeats ? pb::WorkflowAdvance::END : pb::WorkflowAdvance::BEGIN);
  if (pb::Command rollback; kind == pb::TaskStep::ROLL_BACK) {
    CHECK(rollback.ParseFromString(at.step->request()));
    rollback.mutable_snapshot_restore()->set_discard(true);
    pb::TaskStep step = *at.step;
    step.set_request(rollback.SerializeAsString());
    std::get<step_table>(copy.all).put(std::move(step));
  }
  c = principal::of_node(node_id{UINT64_MAX}).signs(std::move(c));
  return try_commands(copy, {&c, 1});
}

}  // namespace

std::vector<active_step> active_steps(const machine::tables& t) {
  std::vector<active_step> out;
  std::get<workflow_table>(t.all).items().for_each([&](const workflow_table::item& i) {
    const auto* workflow = i.message.get();
    for (const auto number : workflow->running())
      out.push_back({workflow, find_step(t, workflow->task().id(), number)});
    if (const auto* step = due_step(t, *workflow)) out.push_back({workflow, step});
  });
  return out;
}

step_action action_for(const machine::tables& t, const active_step& at, bool is_started) {
  return workflow_step_check{t, at}.action(is_started);
}

std::optional<pb::WorkflowAdvance> outcome_of_request(const machine::tables& t,
                                                      const active_step& at,
                                                      const pb::Answer& answer) {
  return workflow_step_check{t, at}.outcome(answer);
}

void assume_workflow(machine::tables& copy, std::uint64_t id) {
  for (std::size_t n = 0; n < 2 * workflow_limits::steps; ++n) {
    const auto* workflow = find_workflow(copy, id);
    if (workflow == nullptr) return;
    const auto number = workflow->running().empty() ? workflow->next() : workflow->running(0);
    if (assume_step(copy, {workflow, find_step(copy, id, number)}).error() != 0) return;
  }
}

}  // namespace blixard::state
