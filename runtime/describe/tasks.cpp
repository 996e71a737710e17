#include "runtime/describe/tasks.hpp"

#include <array>
#include <string>

#include "runtime/base/text/names.hpp"

namespace blixard::describe {
namespace {

std::string title_of(const text_context& v, const pb::Task& task) {
  const auto subject = with_tenant(task.tenant(), task.vm().empty() ? task.name() : task.vm());
  switch (task.kind()) {
    case pb::Task::DRAIN:
      return (task.back() ? "bring VMs back to " : "drain ") + v.node(task.node());
    case pb::Task::MOVE:
      return "migrate " + subject + " to " + v.node(task.to());
    case pb::Task::COPY:
      return "replication of " + subject + " to " + v.node(task.to());
    case pb::Task::VERIFY:
      return "disk verify " + subject;
    case pb::Task::SUSPEND:
      return "suspend " + subject;
    case pb::Task::RESUME:
      return "resume " + subject;
    case pb::Task::IMAGE:
      return "image add " + task.name();
    case pb::Task::SNAPSHOT:  // a name like "web@before" already includes the VM
      return "snapshot " + task.name() +
             (task.name().find('@') == std::string::npos ? " of " + subject : "");
    case pb::Task::BACKUP:
      return "backup of " + subject;
    case pb::Task::RESTORE:
      return "restore of " + subject;
    case pb::Task::IMPORT:
      return "import of " + subject;
    case pb::Task::BACKUP_TEST:
      return "test of the backup of " + subject;
    case pb::Task::ATTACH:
      return "backup of " + task.name() + " attached to " + subject;
    case pb::Task::BROWSE:
      return "browsing the backup of " + subject;
    case pb::Task::MAINTENANCE:
      return "cluster maintenance";
    case pb::Task::CLUSTER_BACKUP:
      return "cluster backup";
    case pb::Task::ROLLBACK:
      return "rollback of " + subject + " to " + task.name();
    case pb::Task::REPLACE:
      return "replacement of the disks of " + subject;
    case pb::Task::SITE_RESTORE:
      return "restore of " + (task.name().empty() ? "all VMs" : task.name());
    case pb::Task::REBALANCE:
      return "cluster rebalance";
    case pb::Task::REMOVAL:
      return "removal of " + v.node(task.node());
    case pb::Task::POWER_OFF:
      return "cluster power-off";
    default:
      return "a task of kind " + std::to_string(task.kind());
  }
}

std::string title_of(const text_context& v, const pb::TaskStep& step) {
  const auto vm = with_tenant(step.tenant(), step.vm());
  switch (step.kind()) {
    case pb::TaskStep::STOP:
      return "stop " + vm;
    case pb::TaskStep::SNAPSHOT:
      return "take snapshot " + step.name();
    case pb::TaskStep::ROLL_BACK:
      return "roll " + vm + " back to " + step.name();
    case pb::TaskStep::START:
      return "start " + vm;
    case pb::TaskStep::RESTORE:
      return "restore " + (step.name().empty() ? vm : "disk " + step.name() + " of " + vm);
    case pb::TaskStep::SETTING:
      return "restore " + step.name();
    case pb::TaskStep::MIGRATE:
      return "migrate " + vm + " to " + v.node(step.node());
    case pb::TaskStep::MOVE_REPLICA:
      return "move a replica of " + vm + " to " + v.node(step.node());
    case pb::TaskStep::DRAIN:
      return "drain " + v.node(step.node());
    case pb::TaskStep::RETIRE:
      return "retire " + v.node(step.node());
    case pb::TaskStep::LEAVE:
      return "remove " + v.node(step.node()) + " from the members";
    case pb::TaskStep::POWER_OFF:
      return "stop all VMs";
    default:
      return step.has_work() ? title_of(v, step.work()) : "a step";
  }
}

std::string power_off_progress_text(const std::string& encoded) {
  pb::PowerOffProgress p;
  if (!p.ParseFromString(encoded)) return {};
  name_list stopping;
  for (const auto& name : p.stopping_names()) stopping.add(name);
  return std::to_string(p.stopped()) + " stopped, " + std::to_string(p.waiting()) + " waiting" +
         (stopping.empty() ? "" : "; stopping " + stopping.text());
}

void add_message(const text_context& v, pb::TaskFailure& failure) {
  if (failure.has_why()) failure.set_message(v.sentence_for(failure.why()));
}

/// Rebuilds the task's title from a reason that about() has built.
std::string title_in(const text_context& v, const reason& why) {
  pb::Task task;
  const auto kind = number_of(why, 1);
  if (kind <= pb::Task::Kind_MAX) task.set_kind(static_cast<pb::Task::Kind>(kind));
  task.set_node(number_of(why, 2));
  task.set_back(number_of(why, 3) != 0);
  task.set_tenant(name_of(why, 0));
  task.set_name(name_of(why, 1));
  task.set_vm(name_of(why, 2));
  return title_of(v, task);
}

const char* bound_text(std::uint64_t how) {
  if (how == 0) return "is pinned to the node";
  if (how == 3) return "is suspended on the node";
  return how == 1 ? "has a disk that cannot be replicated to another node"
                  : "is stopped, and only this node has its disk";
}

}  // namespace

std::string_view name_of(pb::Task::Step step) {
  constexpr std::array<std::string_view, pb::Task::Step_ARRAYSIZE> names{
      "starting", "uploading", "downloading", "copying", "checking", "sending", "booting"};
  return pb::Task::Step_IsValid(step) ? names[static_cast<std::size_t>(step)] : "unknown";
}

std::string with_tenant(std::string_view tenant, const std::string& name) {
  return tenant.empty() || tenant == default_tenant ? name : std::string{tenant} + "/" + name;
}

reason about(const pb::Task& task, reason::Code what) {
  auto out = make_reason(what, {task.id(), static_cast<std::uint64_t>(task.kind()), task.node()},
                         {task.tenant(), task.name(), task.vm()});
  if (task.back()) out.add_n(1);
  return out;
}

void annotate(pb::Task& task, const namer& names) {
  const text_context v{limits::level, names};
  task.set_what(title_of(v, task));
  for (const auto& why : task.waits())
    task.add_waiting(why.code() == reason::NODE_SILENT
                         ? v.node(number_of(why, 0)) + " is unreachable"
                         : v.sentence_for(why));
  if (task.has_failure()) add_message(v, *task.mutable_failure());
  for (auto& step : *task.mutable_steps()) {
    step.clear_request();
    step.set_what(title_of(v, step));
    if (step.has_failure()) add_message(v, *step.mutable_failure());
    if (step.has_work()) annotate(*step.mutable_work(), names);
    if (step.state() != pb::Task::RUNNING) continue;
    std::string detail = step.work().waiting().empty() ? "" : step.work().waiting(0);
    if (step.kind() == pb::TaskStep::POWER_OFF) detail = power_off_progress_text(step.progress());
    if (step.incarnation() != 0 && !step.has_work() && !step.has_result())
      detail = "waiting for " + v.node(step.node()) + " to begin";
    task.add_waiting(step.what() + (detail.empty() ? "" : ": " + detail));
  }
}

std::string failure_report(const pb::Task& task) {
  name_list failed;
  name_list done;
  name_list left;
  for (const auto& step : task.steps())
    if (step.state() == pb::Task::DONE)
      done.add(step.what());
    else if (step.state() == pb::Task::FAILED && !step.is_optional())
      failed.add(step.what());
    else if (!step.has_failure())
      left.add(step.what());
  return task.what() + (failed.empty() ? " has failed: " : " could not " + failed.text() + ": ") +
         task.failure().message() + (done.empty() ? "" : "; done: " + done.text()) +
         (left.empty() ? "" : "; not done: " + left.text());
}

std::string task_sentence(const text_context& v, const reason& why, const std::string& cause) {
  const auto node = [&] { return v.node(number_of(why, 0)); };
  const auto outcome = [&](const char* what) {
    return title_in(v, why) + what + (cause.empty() ? "" : ": " + cause);
  };
  // `backup detach` cancels the task that serves the backup.
  if ((why.code() == reason::TASK_CANCELLED || why.code() == reason::TASK_TO_STOP) &&
      number_of(why, 1) == pb::Task::ATTACH)
    return "backup of " + name_of(why, 1) +
           (why.code() == reason::TASK_TO_STOP ? " is being" : " was") + " detached from " +
           with_tenant(name_of(why, 0), name_of(why, 2)) + (cause.empty() ? "" : ": " + cause);
  switch (why.code()) {
    case reason::WAITS_FOR_VM:
      return with_tenant(name_of(why, 0), name_of(why, 1)) +
             (why.because().code() == reason::LACKS_COPY ? ": " : " ") +
             (why.because().code() == reason::DISK_AWAY ? "cannot start: its disk is on the node"
                                                        : cause);
    case reason::WAITS_FOR_DISK:
      return "disk " + with_tenant(name_of(why, 0), name_of(why, 1)) + " has a replica on the node";
    case reason::WAITS_FOR_SNAPSHOT:
      return "snapshot " + name_of(why, 0) + " is being copied to another node";
    case reason::IS_MOVING:
      return "is migrating to " + node();
    case reason::IS_BOUND:
      return bound_text(number_of(why, 0));
    case reason::FITS_NOWHERE:
      return "fits on no other node";
    case reason::HAS_ITS_TURN:
      return "is waiting for its turn";
    case reason::LACKS_COPY:
      return "the replica on " + node() + " is not yet in sync";
    case reason::IS_ENDING:
      return "is shutting down on " + node();
    case reason::COPY_IS_HERE:
      if (number_of(why, 2) != 0) return "has a replica on the node, and no other node can hold it";
      if (number_of(why, 1) != 0)
        return "has a replica on the node, which stays until its disk is repaired: see `problem "
               "list`";
      return std::string{"has a replica on the node"} +
             (number_of(why, 0) == 0 ? ""
                                     : ", which can be relocated only while the VM is running");
    case reason::DOES_NOT_RUN:
      return "the VM is not running; the task continues when it starts";
    case reason::TASK_BEGUN:
      return outcome(" has started");
    case reason::TASK_DONE:
      return outcome(" is done");
    case reason::TASK_FAILED:
      return outcome(" has failed");
    case reason::TASK_CANCELLED:
      return outcome(" was cancelled");
    case reason::TASK_TO_STOP:
      return outcome(" is being cancelled");
    case reason::NODE_BEGAN_ANEW:
      return node() + " was restarted";
    case reason::MOVE_CANCELLED:
      return "its migration was cancelled: it stays on " + node() +
             (number_of(why, 1) != 0 ? ", and may restart" : "");
    case reason::CLUSTER_IS_NEW:
      return "the cluster was recovered or restored";
    default:
      return {};
  }
}

}  // namespace blixard::describe
