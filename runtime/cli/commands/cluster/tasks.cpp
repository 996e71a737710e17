// The `task` commands, which show and cancel the cluster's long-running operations, such as drains
// and snapshots.

#include <algorithm>
#include <array>
#include <string_view>

#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/cli/core/task_follower.hpp"
#include "runtime/describe/tasks.hpp"

namespace blixard::cli {
namespace {

/// Indexed by pb::Task::Kind and pb::Task::State. These names are JSON values.
constexpr std::array<std::string_view, pb::Task::Kind_ARRAYSIZE> task_kinds{
    "unknown",  "drain",        "move",      "copy",           "verify",      "image",
    "snapshot", "backup",       "restore",   "cluster-backup", "backup-test", "suspend",
    "resume",   "import",       "attach",    "maintenance",    "browse",      "rollback",
    "replace",  "site-restore", "rebalance", "removal",        "power-off"};
constexpr std::array<std::string_view, pb::Task::State_ARRAYSIZE> task_states{
    "running", "done", "failed", "cancelled", "pending", "skipped"};

constexpr std::array task_arg{arg_spec{.name = "ID", .kind = completes::listed, .choices = "task"}};
constexpr std::array task_list_flags{
    flag_spec{
        .name = "--tenant", .value = "T", .help = "filter by tenant", .kind = completes::name},
    flag_spec{.name = "--vm", .value = "VM", .help = "filter by VM", .kind = completes::vm},
    flag_spec{.name = "--node",
              .value = "NODE",
              .help = "show only tasks that involve this node",
              .kind = completes::node},
    flag_spec{
        .name = "--kind",
        .value = "KIND",
        .help =
            "filter by kind; `move` is a migration, and `copy` is a replica being resynchronised",
        .kind = completes::choice,
        .repeated = true,
        .choices =
            "drain|move|copy|verify|image|snapshot|backup|restore|cluster-backup|backup-test|"
            "suspend|resume|import|attach|maintenance|browse|rollback|replace|site-restore|"
            "rebalance|removal|power-off"},
    limit,
    after,
    stale};

tl::expected<std::uint64_t, error> id_of_task(const invocation& i) {
  if (const auto id = parse_unsigned(i.arg(0)); id && *id != 0) return *id;
  return build::refuse(
      build::quoted(i.arg(0)) + " is not a task ID",
      i.arg(0) == "-" ? "replication tasks have no ID and cannot be cancelled" : "see `task list`");
}

build::checked add_task_filters(const invocation& i, pb::TaskList& to) {
  for (const std::string_view flag : {"--tenant", "--vm"})
    if (const auto name = i.value(flag); name && !is_dns_label(*name))
      return build::at_flag(
          flag, make_error(errc::invalid_argument, build::quoted(*name) + " is not a valid name",
                           label_hint(*name)));
  to.set_vm(i.value("--vm").value_or(""));
  if (i.has("--tenant") || i.has("--vm"))
    to.set_tenant(std::string{tenant_or_default(i.value("--tenant").value_or(""))});
  if (const auto text = i.value("--node")) {
    const auto node = build::node_number(*text);
    if (!node) return build::at_flag("--node", node.error());
    to.set_node(*node);
  }
  for (const auto& kind : i.values("--kind")) {
    const auto* const found = std::find(task_kinds.begin() + 1, task_kinds.end(), kind);
    if (found == task_kinds.end())
      return build::refuse_value("--kind", build::quoted(kind) + " is not a task kind",
                                 "see `help task list`");
    to.add_kinds(static_cast<pb::Task::Kind>(found - task_kinds.begin()));
  }
  return {};
}

build::result list_tasks(const invocation& i, const request_context& c) {
  const auto most = build::limit_flag(i);
  if (!most) return tl::unexpected(most.error());
  pb::Query query;
  query.set_with_finished(true);
  auto& wanted = *query.mutable_task_list();
  wanted.set_limit(*most);
  wanted.set_after(i.value("--after").value_or(""));
  if (auto ok = add_task_filters(i, wanted); !ok) return tl::unexpected(ok.error());
  return build::read_request(query, i, c);
}

build::result show_task(const invocation& i, const request_context& c) {
  const auto id = id_of_task(i);
  if (!id) return tl::unexpected(id.error());
  pb::Query query;
  query.set_task_show(*id);
  query.set_with_finished(true);
  return build::read_request(query, i, c);
}

build::result cancel_task(const invocation& i, const request_context& c) {
  const auto id = id_of_task(i);
  if (!id) return tl::unexpected(id.error());
  pb::Command command;
  command.set_task_cancel(*id);
  return build::propose(frame_kind::command, command, c);
}

// ---------------------------------------------------------------- answers

/// Returns "unknown" for an enum value from a newer release.
template <class Names>
std::string enum_name_in(const Names& names, int number) {
  const auto position = static_cast<std::size_t>(number);
  return std::string{position < names.size() ? names[position] : "unknown"};
}

std::string task_age(const pb::Task& t) { return t.has_age_ms() ? format_age(t.age_ms()) : "-"; }

std::string task_state_name(pb::Task::State state) { return enum_name_in(task_states, state); }

/// Returns "done", or "failed: " and why.
template <class TaskOrStep>
std::string task_outcome_text(const TaskOrStep& t) {
  const auto& why = t.failure().message();
  return task_state_name(t.state()) + (why.empty() ? "" : ": " + printable(why));
}

std::string step_progress_text(const pb::TaskStep& step) {
  return step.state() == pb::Task::RUNNING && step.has_work() ? task_progress_text(step.work())
                                                              : "";
}

std::size_t widest_line(std::string_view text) {
  std::size_t widest = 0;
  for (std::size_t at = 0; at < text.size();) {
    const auto end = std::min(text.find('\n', at), text.size());
    widest = std::max(widest, display_width(text.substr(at, end - at)));
    at = end + 1;
  }
  return widest;
}

std::string finished_tasks_text(const pb::TaskItems& tasks, std::size_t columns) {
  if (tasks.finished().empty()) return {};
  text_table table({">ID", "FINISHED", "BY", "ENDED", ">TOOK", "OUTCOME"});
  for (const auto& t : tasks.finished())
    table.add({dash_if(t.id() == 0, std::to_string(t.id())), printable(t.what()),
               dash_if(t.by().empty(), printable(t.by())), format_utc(t.ended_ms()), task_age(t),
               columns == any_width ? task_outcome_text(t) : task_state_name(t.state())});
  return "\n" + table.str();
}

/// Each task's first wait reason fills the remaining width of the terminal.
std::string running_tasks_text(const pb::TaskItems& tasks, const invocation& inv,
                               std::size_t columns) {
  if (tasks.items().empty())
    return tasks.finished().empty() ? "no tasks\n" : "no tasks are running\n";
  constexpr std::size_t narrowest = 24;
  std::vector<std::vector<std::string>> rows;
  rows.reserve(static_cast<std::size_t>(tasks.items_size()));
  text_table narrow({">ID", "WHAT", "BY", "NODE", ">AGE", "PROGRESS"});
  for (const auto& t : tasks.items()) {
    rows.push_back({dash_if(t.id() == 0, std::to_string(t.id())), printable(t.what()),
                    dash_if(t.by().empty(), printable(t.by())),
                    dash_if(t.node() == 0, inv.names().of(t.node())), task_age(t),
                    task_progress_text(t)});
    narrow.add(rows.back());
  }
  const auto waits = [](const pb::Task& t) { return !t.waiting().empty(); };
  const auto more = truncation_note(tasks.truncated(), tasks.next());
  if (std::ranges::none_of(tasks.items(), waits)) return narrow.str() + more;
  const auto free_columns =
      std::max(columns - std::min(columns, widest_line(narrow.str()) + 2), narrowest);
  text_table table({">ID", "WHAT", "BY", "NODE", ">AGE", "PROGRESS", "WAITING"});
  for (std::size_t i = 0; i < rows.size(); ++i) {
    const auto& t = tasks.items(static_cast<int>(i));
    if (waits(t)) rows[i].push_back(abridged(printable(t.waiting(0)), free_columns));
    table.add(std::move(rows[i]));
  }
  return table.str() + more;
}

std::string task_text(const pb::Task& t, const invocation& inv) {
  text_fields out;
  out.add("id", std::to_string(t.id()));
  out.add("what", printable(t.what()));
  if (t.part_of() != 0) out.add("part of", "task " + std::to_string(t.part_of()));
  out.add("tenant", printable(t.tenant()));
  out.add("by", printable(t.by()));
  if (t.node() != 0) out.add("node", inv.names().of(t.node()));
  if (t.since_ms() != 0)
    out.add("started", format_utc(t.since_ms()) + (t.has_age_ms() ? " (" + task_age(t) + ")" : ""));
  if (t.state() != pb::Task::RUNNING) {
    out.add("ended", format_utc(t.ended_ms()));
    out.add("outcome", task_outcome_text(t));
    out.add("hint", printable(t.failure().hint()));
  } else {
    out.add("progress",
            t.cancelled() ? "cancelled; waiting for its work to stop" : task_progress_text(t));
  }
  for (int i = 0; i < t.waiting_size(); ++i)
    out.add(i == 0 ? "waiting" : "", printable(t.waiting(i)));
  if (t.more_waits() != 0) out.add("", "and " + std::to_string(t.more_waits()) + " more");
  text_table steps({"STEP", "STATE"});
  for (const auto& step : t.steps()) {
    const auto progress = step_progress_text(step);
    steps.add({printable(step.what()),
               task_outcome_text(step) + (progress.empty() ? "" : ": " + progress)});
  }
  return out.str() + (steps.empty() ? "" : "\n" + steps.str());
}

template <class TaskOrStep>
json task_error_json(const TaskOrStep& t) {
  if (!t.has_failure()) return nullptr;
  const auto code = static_cast<errc>(t.failure().code());
  return {{"code", to_string(code == errc::ok ? errc::invalid_state : code)},
          {"message", t.failure().message()},
          {"hint", t.failure().hint()}};
}

json task_step_json(const pb::TaskStep& step) {
  return {{"what", step.what()},
          {"state", task_state_name(step.state())},
          {"progress", step_progress_text(step)},
          {"error", task_error_json(step)}};
}

json task_wait_json(const pb::Why& why, const std::string& text) {
  const bool of_vm = why.code() == pb::Why::WAITS_FOR_VM;
  const bool of_disk = why.code() == pb::Why::WAITS_FOR_DISK;
  const auto name = [&](bool has, int position) {
    return has && position < why.names_size() ? why.names(position) : std::string{};
  };
  auto code = pb::Why::Code_Name(of_vm ? why.because().code() : why.code());
  for (char& c : code)
    if (c >= 'A' && c <= 'Z') c = static_cast<char>(c - 'A' + 'a');
  return {{"code", code},
          {"tenant", name(of_vm || of_disk, 0)},
          {"vm", name(of_vm, 1)},
          {"disk", name(of_disk, 1)},
          {"text", text}};
}

/// Values that are unknown or do not apply are null.
json task_json(const pb::Task& t) {
  const auto value_or_null = [](bool is_present, auto value) {
    return is_present ? json(value) : json(nullptr);
  };
  const auto& p = t.progress();
  const bool is_drain = t.kind() == pb::Task::DRAIN;
  json waits = json::array();
  for (int i = 0; i < std::min(t.waits_size(), t.waiting_size()); ++i)
    waits.push_back(task_wait_json(t.waits(i), t.waiting(i)));
  return {{"id", value_or_null(t.id() != 0, t.id())},
          {"key", t.key()},
          {"kind", enum_name_in(task_kinds, t.kind())},
          {"what", t.what()},
          {"by", t.by()},
          {"tenant", t.tenant()},
          {"vm", t.vm()},
          {"name", t.name()},
          {"node", value_or_null(t.node() != 0, t.node())},
          {"to", value_or_null(t.to() != 0, t.to())},
          {"part_of", value_or_null(t.part_of() != 0, t.part_of())},
          {"since_ms", value_or_null(t.since_ms() != 0, t.since_ms())},
          {"age_ms", value_or_null(t.has_age_ms(), t.age_ms())},
          {"back", t.back()},
          {"cancelled", t.cancelled() || t.state() == pb::Task::CANCELLED},
          {"percent", value_or_null(t.has_percent(), t.percent())},
          {"seconds_left", value_or_null(t.seconds_left() != 0, t.seconds_left())},
          {"idle", t.state() == pb::Task::RUNNING && p.idle_until_ms() != 0},
          {"step", value_or_null(t.has_progress(), describe::name_of(p.step()))},
          {"done_bytes", value_or_null(t.has_progress(), p.done())},
          {"total_bytes", value_or_null(p.total() != 0, p.total())},
          {"done_vms", value_or_null(is_drain, t.vms_done())},
          {"total_vms", value_or_null(is_drain, t.vms())},
          {"done_steps", value_or_null(t.step_count() != 0, t.steps_done())},
          {"total_steps", value_or_null(t.step_count() != 0, t.step_count())},
          {"state", task_state_name(t.state())},
          {"ended_ms", value_or_null(t.ended_ms() != 0, t.ended_ms())},
          {"error", task_error_json(t)},
          {"steps", list_json("steps", t.steps(), task_step_json)["steps"]},
          {"progress",
           t.state() == pb::Task::RUNNING ? task_progress_text(t) : task_state_name(t.state())},
          {"waits", std::move(waits)},
          {"more_waits", t.more_waits()}};
}

bool is_one_task(const pb::TaskItems& tasks, const invocation* inv) {
  return inv != nullptr && inv->spec->verb == "show" && tasks.items_size() == 1;
}

}  // namespace

const resource& task_resource() {
  static const resource all{
      .commands = {{"task", "list", no_args, task_list_flags,
                    "list running and recent tasks, such as drains and backups",
                    "task list --node 2", contract::read("TaskList"), action::request, list_tasks},
                   {"task", "show", task_arg, stale_flag,
                    "show a task's steps, and its progress or outcome", "task show 1431",
                    contract::read("Task"), action::request, show_task},
                   {"task", "cancel", task_arg, no_flags,
                    "cancel a running task, or dismiss a failed one", "task cancel 1431",
                    contract::log_entry(
                        destroys("The task ends, and what it has left unfinished is given up.")),
                    action::request, cancel_task}},
      .views = {{pb::Answer::kTasksFieldNumber,
                 [](const command_result& r, const invocation& inv, std::size_t columns) {
                   const auto& tasks = r.answer->tasks();
                   return is_one_task(tasks, &inv) ? task_text(tasks.items(0), inv)
                                                   : running_tasks_text(tasks, inv, columns) +
                                                         finished_tasks_text(tasks, columns);
                 },
                 [](const command_result& r, const invocation* inv) {
                   const auto& tasks = r.answer->tasks();
                   if (is_one_task(tasks, inv)) return task_json(tasks.items(0));
                   auto out = page_json("tasks", tasks.items(), task_json, tasks.truncated(),
                                        tasks.next());
                   out.update(list_json("finished", tasks.finished(), task_json));
                   return out;
                 }}}};
  return all;
}

}  // namespace blixard::cli
