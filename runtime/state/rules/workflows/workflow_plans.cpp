// Turns a pb::WorkflowStart into steps (workflows.hpp). Whatever can be foreseen is refused here,
// before a guest is stopped.
#include <algorithm>
#include <array>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/firmware.hpp"
#include "messages/domain/restores.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/describe/drains.hpp"
#include "runtime/state/core/majority.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/cluster/drains.hpp"
#include "runtime/state/rules/cluster/tasks.hpp"
#include "runtime/state/rules/data/images.hpp"
#include "runtime/state/rules/data/rollback.hpp"
#include "runtime/state/rules/data/snapshot_identity.hpp"
#include "runtime/state/rules/vm/allowed.hpp"
#include "runtime/state/rules/workflows/workflows.hpp"
#include "runtime/state/tables/dry_run.hpp"
#include "runtime/state/tables/required_permissions.hpp"

namespace blixard::state {
namespace {

using start_request = pb::WorkflowStart;

constexpr std::size_t step_name_max_bytes = 200;
constexpr std::array site_setting_commands{pb::Command::kNetworkCreate, pb::Command::kNetworkSet,
                                           pb::Command::kRuleCreate,    pb::Command::kRuleDelete,
                                           pb::Command::kServiceCreate, pb::Command::kVmSet,
                                           pb::Command::kRestoreExpect};

pb::Command command_of_move(const pb::RebalancePlan::Move& move) {
  const auto fill = [&](auto& to) -> auto& {
    to.set_tenant(move.tenant());
    to.set_name(move.name());
    to.set_to(move.to());
    return to;
  };
  pb::Command out;
  if (move.is_replica())
    fill(*out.mutable_replica_move()).set_from(move.from());
  else
    fill(*out.mutable_vm_move()).set_only_live(true);
  return out;
}

/// Returns the task without its id and origin. Its fields tell what it works on.
pb::Task task_of_request(const start_request& request) {
  pb::Task out;
  const auto set_vm = [&out](const std::string& tenant, const std::string& name) {
    out.set_tenant(bounded(std::string{tenant_or_default(tenant)}, step_name_max_bytes));
    out.set_vm(bounded(name, step_name_max_bytes));
  };
  const auto& restores = request.site().restores();
  switch (request.kind_case()) {
    case start_request::kRollback:
      out.set_kind(pb::Task::ROLLBACK);
      set_vm(request.rollback().restore().tenant(), request.rollback().restore().vm());
      out.set_name(bounded(request.rollback().restore().image(), step_name_max_bytes));
      break;
    case start_request::kReplace:
      out.set_kind(pb::Task::REPLACE);
      set_vm(request.replace().tenant(), target_vm_of(request.replace()));
      break;
    case start_request::kSite:
      out.set_kind(pb::Task::SITE_RESTORE);
      out.set_name(bounded(request.site().selection(), step_name_max_bytes));
      if (!restores.empty() && std::ranges::all_of(restores, [&](const auto& one) {
            return one.fetch().tenant() == restores[0].fetch().tenant();
          }))
        set_vm(restores[0].fetch().tenant(), {});
      break;
    case start_request::kRebalance:
      out.set_kind(pb::Task::REBALANCE);
      break;
    case start_request::kRemoval:
      out.set_kind(pb::Task::REMOVAL);
      out.set_node(request.removal());
      break;
    case start_request::kPowerOff:
      out.set_kind(pb::Task::POWER_OFF);
      break;
    case start_request::KIND_NOT_SET:
      break;
  }
  return out;
}

/// Omits the parts that a client plans again, so that a repeated command has the same fingerprint.
std::uint64_t fingerprint_of(const start_request& request) {
  start_request same;
  if (request.has_rollback()) *same.mutable_rollback() = request.rollback();
  if (request.has_replace())
    (*same.mutable_replace() = request.replace()).mutable_restore()->clear_nodes();
  if (request.has_site()) same.mutable_site()->set_selection(request.site().selection());
  if (request.has_removal()) same.set_removal(request.removal());
  same.mutable_from()->set_url(request.from().url());
  return hash_of(object_kind::named, static_cast<std::uint64_t>(request.kind_case()),
                 same.SerializeAsString())
      .low;
}

/// Returns the commands that detach the disks which the snapshot lacks, roll back, and attach those
/// disks again.
std::vector<pb::Command> around_newer_disks(const command_context& w, const pb::Command& rollback) {
  const auto& request = rollback.snapshot_restore();
  const auto vm = w.vms_and_nodes.vm(tenant_or_default(request.tenant()), request.vm());
  const auto* image = image_to_restore(w, request);
  std::vector out{rollback};
  if (!vm || image == nullptr || !is_snapshot_of(w, *image, *vm)) return out;
  for (const auto& disk : vm->disks()) {
    if (disk.name().empty() || is_firmware(disk) ||
        std::ranges::contains(image->files(), disk.name(), &pb::ImageFile::disk))
      continue;
    auto& detach = *out.insert(out.begin(), rollback)->mutable_disk_detach();
    detach.set_tenant(request.tenant());
    detach.set_name(disk.name());
    auto& attach = *out.emplace_back(rollback).mutable_disk_attach();
    attach.set_tenant(request.tenant());
    attach.set_name(disk.name());
    attach.set_vm(request.vm());
  }
  return out;
}

/// Stops at the first refusal. Otherwise the answer is that of the rollback.
void dispatch_rollback(machine::tables& t, std::span<const pb::Command> commands,
                       applied_result& out) {
  const auto& request = commands[commands.size() / 2].snapshot_restore();
  pb::Answer of_rollback;
  for (const auto& c : commands) {
    const auto before = t.vms_and_nodes.vm(tenant_or_default(request.tenant()), request.vm());
    out.answer->Clear();
    t.dispatch(c, out);
    if (out.answer->error() != 0) return;
    if (c.has_disk_detach()) keep_snapshots_current(command_context{t}, *before);
    if (c.has_snapshot_restore()) of_rollback = *out.answer;
  }
  *out.answer = std::move(of_rollback);
}

class workflow_plan : command_context {
 public:
  workflow_plan(const command_context& w, const start_request& request, pb::Answer& answer)
      : command_context(w), request_(request), answer_(answer) {
    auto& task = *row_.mutable_task() = task_of_request(request);
    const auto origin = current_task_origin(w);
    task.set_id(origin.index());
    task.set_key(task_key(task.id()));
    task.set_by(origin.by());
    task.set_since_ms(origin.time_ms());
    *row_.mutable_who() = tables.who;
    row_.set_request(fingerprint_of(request));
  }

  void start() {
    if (!check_other_workflows() || !plan()) return;
    if (steps_.empty()) return (void)reject(errc::invalid_argument, "the task has no steps");
    if (steps_.size() > workflow_limits::steps)
      return (void)reject(
          errc::too_large,
          "a task can have at most " + std::to_string(workflow_limits::steps) + " steps",
          "restore a part at a time, with --tenant or --label");
    if (!tables.has_capacity(request_.ByteSizeLong(), answer_)) return;
    row_.mutable_task()->set_step_count(static_cast<std::uint32_t>(steps_.size()));
    if (request_.has_from()) {
      pb::WorkflowSecrets secrets;
      secrets.set_key(task().key());
      *secrets.mutable_target() = request_.from();
      std::get<workflow_secrets_table>(tables.all).put(std::move(secrets));
    }
    if (request_.has_power_off()) cancel_all_workflows(*this);  // they could start VMs afterwards
    *answer_.mutable_tasks()->add_items() = task();
    store_workflow(*this, std::move(row_), std::move(steps_));
  }

 private:
  [[nodiscard]] const pb::Task& task() const { return row_.task(); }
  bool reject(errc code, std::string message, std::string hint = {}) {
    refuse(answer_, code, std::move(message), std::move(hint));
    return false;
  }
  bool accept(const pb::Answer& tried) {
    return tried.error() == 0 ||
           reject(static_cast<errc>(tried.error()), tried.message(), tried.hint());
  }

  /// Returns false if the answer is complete: a refusal, or the task that does the same.
  bool check_other_workflows() {
    const pb::Task* same = nullptr;
    bool is_powering_off = false;
    std::size_t of_tenant = 0;
    const auto& all = std::get<workflow_table>(tables.all).items();
    all.for_each([&](const workflow_table::item& i) {
      const auto& other = i.message->task();
      if (other.tenant() == task().tenant()) ++of_tenant;
      // The same flags select other VMs for a user with other roles.
      if (i.message->request() == row_.request() && sees(tables.caller_permissions, other) &&
          !other.cancelled() && (!request_.has_site() || other.by() == task().by()))
        same = &other;
      is_powering_off = is_powering_off || other.kind() == pb::Task::POWER_OFF;
    });
    if (same != nullptr) {
      *answer_.mutable_tasks()->add_items() = *same;
      return false;
    }
    if (request_.has_power_off()) return true;
    if (is_powering_off)
      return reject(errc::invalid_state, "the cluster is stopping its VMs for a power-off");
    if (all.size() < workflow_limits::running && of_tenant < workflow_limits::running_per_tenant)
      return true;
    return reject(errc::quota_exceeded,
                  "at most " + std::to_string(workflow_limits::running) +
                      " tasks with several steps can run at once, and " +
                      std::to_string(workflow_limits::running_per_tenant) + " for one tenant",
                  "see `task list`, and try again when one has ended");
  }

  bool plan() {
    if (request_.has_rollback()) return plan_rollback(request_.rollback());
    if (request_.has_replace()) return plan_replacement(request_.replace());
    if (request_.has_site()) return plan_site(request_.site());
    if (request_.has_removal()) return plan_removal(request_.removal());
    for (const auto& move : request_.rebalance().moves()) {
      auto& step = add(move.is_replica() ? pb::TaskStep::MOVE_REPLICA : pb::TaskStep::MIGRATE,
                       command_of_move(move));
      set_subject(step, move.tenant(), move.name());
      step.set_node(move.to());
    }
    if (!request_.has_power_off()) return true;
    pb::Command c;
    c.mutable_power_off();
    add(pb::TaskStep::POWER_OFF, c);
    return accept(try_steps());
  }

  pb::TaskStep& add(pb::TaskStep::Kind kind, const google::protobuf::Message& request,
                    const std::string& name = {}) {
    auto& step = steps_.emplace_back();
    step.set_kind(kind);
    step.set_tenant(task().tenant());
    step.set_vm(task().vm());
    step.set_name(bounded(name, step_name_max_bytes));
    step.set_node(task().node());
    step.set_request(request.SerializeAsString());
    step.set_after(static_cast<std::uint32_t>(steps_.size() - 1));
    return step;
  }
  static void set_subject(pb::TaskStep& step, const std::string& tenant, const std::string& vm) {
    step.set_tenant(bounded(std::string{tenant_or_default(tenant)}, step_name_max_bytes));
    step.set_vm(bounded(vm, step_name_max_bytes));
  }

  /// Applies the commands so far to a copy of the state, and then those of a rollback as one entry.
  [[nodiscard]] pb::Answer try_steps(std::span<const pb::Command> rollback = {}) const {
    std::vector<pb::Command> commands;
    for (const auto& step : steps_)
      if (!runs_job(step)) CHECK(commands.emplace_back().ParseFromString(step.request()));
    commands.insert(commands.end(), rollback.begin(), rollback.end());
    for (auto& c : commands) {
      c.set_time_ms(time_ms);
      *c.mutable_who() = tables.who;
    }
    const auto copy = scratch_tables(tables);
    const std::span all{commands};
    applied_result tried;
    tried.answer =
        std::make_unique<pb::Answer>(try_commands(*copy, all.first(all.size() - rollback.size())));
    if (tried.answer->error() == 0 && !rollback.empty())
      dispatch_rollback(*scratch_tables(*copy), all.last(rollback.size()), tried);
    return std::move(*tried.answer);
  }

  // ---------------------------------------------------------------- one VM

  [[nodiscard]] pb::Command vm_action(pb::VmActionKind what) const {
    pb::Command out;
    out.mutable_vm_action()->set_tenant(task().tenant());
    out.mutable_vm_action()->set_name(task().vm());
    out.mutable_vm_action()->set_action(what);
    return out;
  }

  /// Locks the VM, and stops it if `may_stop`. Returns null after a refusal.
  vm_ptr take_vm(bool may_stop) {
    auto vm = vms_and_nodes.vm(task().tenant(), task().vm());
    if (!vm) {
      no_such_vm(tables, answer_, task().tenant(), task().vm());
      return nullptr;
    }
    row_.set_locked_vm(vm->id());
    restarts_ = may_stop && vm->desired() != pb::DESIRED_STOPPED;
    if (restarts_ || (may_stop && vm->phase() == pb::PHASE_STOPPING))
      add(pb::TaskStep::STOP, vm_action(pb::VM_STOP));
    return vm;
  }
  void give_vm_back() {
    if (restarts_) add(pb::TaskStep::START, vm_action(pb::VM_START)).set_undoes(0);
  }

  /// Returns the snapshot's full name.
  std::string add_snapshot(const std::string& name, bool is_kept_state) {
    pb::JobStart job;
    auto& take = *job.mutable_snapshot();
    take.set_tenant(task().tenant());
    take.set_vm(task().vm());
    take.set_name(snapshot_name{task().tenant(), task().vm(), name}.text());
    take.set_before_rollback(is_kept_state);
    add(pb::TaskStep::SNAPSHOT, job, take.name());
    return take.name();
  }

  bool add_saved_snapshot(const std::string& name) {
    if (!is_dns_label(name)) return reject(errc::invalid_argument, "--save-as is not a name");
    return std::get<image_table>(tables.all).find(add_snapshot(name, false)) == nullptr ||
           reject(errc::already_exists, "--save-as: the VM already has a snapshot with this name");
  }

  bool plan_rollback(const start_request::Rollback& wanted) {
    const bool saves = !wanted.save_as().empty();
    if (!take_vm(wanted.restart())) {
      hint_at_renamed_vm(*this, wanted.restore(), answer_);
      return false;
    }
    if (saves && !add_saved_snapshot(wanted.save_as())) return false;
    pb::Command c;
    auto& restore = *c.mutable_snapshot_restore() = wanted.restore();
    const auto try_it = [&] {
      return try_steps(wanted.restart() ? around_newer_disks(*this, c) : std::vector{c});
    };
    restore.clear_disk_ids();
    restore.set_discard(true);
    if (!accept(try_it())) return false;
    restore.set_discard(wanted.restore().discard());
    if (!saves && try_it().error() != 0)
      add_snapshot("before-rollback-" + to_string(applied), true);
    add(pb::TaskStep::ROLL_BACK, c, restore.image());
    give_vm_back();
    return true;
  }

  pb::TaskStep& add_restore(pb::BackupFetch fetch) {
    fetch.clear_from();
    fetch.mutable_restore();  // and no test
    pb::JobStart job;
    *job.mutable_restore() = fetch;
    auto& step = add(pb::TaskStep::RESTORE, job, fetch.restore().disk());
    set_subject(step, fetch.tenant(), fetch.vm());
    return step;
  }

  bool plan_replacement(pb::BackupFetch fetch) {
    if (!take_vm(true)) return false;
    const auto stopped = scratch_tables(tables);
    if (!steps_.empty()) {
      auto stop = vm_action(pb::VM_STOP);
      *stop.mutable_who() = tables.who;
      if (!accept(try_commands(*stopped, {&stop, 1}))) return false;
    }
    if (!check_allowed(operation::restore_snapshot,
                       *stopped->vms_and_nodes.vm(task().tenant(), task().vm()), level(), answer_))
      return false;
    fetch.mutable_restore()->set_replace(true);
    if (restarts_) fetch.mutable_restore()->set_stopped(true);
    add_restore(std::move(fetch)).set_vm(task().vm());
    give_vm_back();
    return true;
  }

  // ---------------------------------------------------------------- a site, and a node

  /// No VM is restored without its rules, which could leave it open to anyone.
  bool plan_site(const start_request::Site& site) {
    for (const auto& setting : site.settings()) {
      pb::Command c;
      if (!c.ParseFromString(setting.command()) ||
          !std::ranges::contains(site_setting_commands, c.op_case()))
        return reject(errc::invalid_argument, "that command is not a setting of a site");
      add(pb::TaskStep::SETTING, c, setting.what()).set_is_optional(setting.is_optional());
    }
    const auto first = static_cast<std::uint32_t>(steps_.size());
    for (const auto& one : site.restores()) {
      auto& step = add_restore(one.fetch());
      step.set_after(first + std::min(one.after(), step.after() - first));
    }
    return true;
  }

  /// Whether what else stays prevents the removal is decided after the drain.
  bool check_guests_can_leave(std::uint64_t node) {
    pb::Query q;
    *q.mutable_who() = tables.who;
    q.mutable_cluster_plan()->add_drain(node);
    pb::Answer planned;
    tables.answer(q, planned);
    pb::Forecast guests;
    for (const auto& fate : planned.forecast().vms())
      if (const auto vm = vms_and_nodes.vm(fate.tenant(), fate.name());
          fate.what() == pb::Fate::STAYS && vm && vm->phase() != pb::PHASE_STOPPED)
        *guests.add_vms() = fate;
    return guests.vms().empty() ||
           reject(errc::invalid_state, describe::staying_text(guests),
                  "`vm explain NAME` shows details; migrate, stop or delete these VMs first");
  }

  bool plan_removal(std::uint64_t id) {
    const auto& in = vms_and_nodes.inventory();
    const auto* node = in.find(node_id{id});
    if (node == nullptr || node->info->removed())
      return reject(errc::not_found, "node " + std::to_string(id) + " is not a member",
                    "see `cluster status`");
    if (const auto why = refusal_of_removal(voters{in, request_.voters()}, node->id))
      return reject(why->code, why->message, why->hint);
    bool has_other_node = false;
    in.nodes.for_each([&](const node_usage& n) {
      has_other_node = has_other_node || (n.id != node->id && n.info->state() == pb::NODE_READY);
    });
    pb::Command c;
    if (is_healthy(*node->info) && has_other_node) {
      if (!check_guests_can_leave(id)) return false;
      c.mutable_node_drain()->set_node(id);
      c.mutable_node_drain()->set_drain(true);
      // A cancellation must not end a drain that the user began.
      add(pb::TaskStep::DRAIN, c).set_was_draining(node->info->draining());
    } else if (const auto why = obstacle_to_removal(tables, node->id)) {
      return reject(why->code, why->message, why->hint);
    }
    c.set_node_retire(id);
    add(pb::TaskStep::RETIRE, c);
    add(pb::TaskStep::LEAVE, pb::Empty{});
    return true;
  }

  const start_request& request_;
  pb::Answer& answer_;
  pb::Workflow row_;
  std::vector<pb::TaskStep> steps_;
  bool restarts_ = false;
};

}  // namespace

void authorize_workflow_start(const machine::tables& t, const pb::Command& c, permission_check& j) {
  const auto& request = c.workflow_start();
  const auto require = [&](const pb::Command& step) {
    rule_of_command(static_cast<std::uint32_t>(step.op_case()))->needs(t, step, j);
  };
  const auto require_restore = [&](const pb::BackupFetch& fetch) {
    pb::Query q;
    *q.mutable_job_start()->mutable_restore() = fetch;
    needs::job_start(t, q, j);
  };
  if (request.has_removal()) return j.require(pb::ROLE_ADMIN, everywhere, "removing a node");
  if (request.has_power_off()) return j.require(pb::ROLE_ADMIN, everywhere, "`cluster power-off`");
  if (request.has_from()) j.require(pb::ROLE_ADMIN, everywhere, "--from");
  if (request.has_rollback()) {
    pb::Command step;
    *step.mutable_snapshot_restore() = request.rollback().restore();
    require(step);
  }
  if (request.has_replace()) require_restore(request.replace());
  for (const auto& one : request.site().restores()) require_restore(one.fetch());
  for (const auto& move : request.rebalance().moves()) require(command_of_move(move));
  // A task without a tenant is visible only to those who have a role in all of them.
  if (task_of_request(request).tenant().empty())
    j.require(pb::ROLE_OPERATOR, everywhere,
              request.has_rebalance() ? "`cluster rebalance --apply`"
                                      : "a restore of more than one tenant");
}

void roll_back_around_newer_disks(machine::tables& t, applied_result& out) {
  const auto commands = around_newer_disks(command_context{t}, t.scratch);
  if (commands.size() > 1) {
    applied_result tried;
    tried.answer = std::make_unique<pb::Answer>();
    dispatch_rollback(*scratch_tables(t), commands, tried);
    if (tried.answer->error() != 0)
      return refuse(*out.answer, static_cast<errc>(tried.answer->error()), tried.answer->message(),
                    tried.answer->hint());
  }
  dispatch_rollback(t, commands, out);
}

void start_workflow(const command_context& w, const pb::WorkflowStart& request,
                    pb::Answer& answer) {
  workflow_plan{w, request, answer}.start();
}

}  // namespace blixard::state
