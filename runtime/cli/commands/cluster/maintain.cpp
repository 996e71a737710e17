// `cluster maintain`: checks every node, starts the maintenance, and follows it.
//
//   cluster status ─► each node's hook and forecast ─► start ─► cluster status, ... ─► the end
//
// The cluster does the work and repeats the checks before each node, so interrupting this command
// stops nothing.
#include "runtime/cli/commands/cluster/maintain.hpp"

#include <algorithm>
#include <array>
#include <utility>
#include <vector>

#include "messages/domain/drains.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/cluster/drains.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/cli/core/node_job.hpp"
#include "runtime/describe/drains.hpp"

namespace blixard::cli {
namespace {

using namespace build;

constexpr std::array maintain_args{
    arg_spec{.name = "NODE", .kind = completes::node, .optional = true, .several = true}};
constexpr std::array maintain_flags{
    flag_spec{.name = "--allow-restarts",
              .help = "restart VMs that cannot migrate live, on another node or with their host"},
    flag_spec{.name = "--resume",
              .help = "continue a maintenance that has failed or was cancelled"},
    flag_spec{.name = "--step-timeout",
              .value = "TIME",
              .help = "stop if one step, such as a drain, a hook or a reboot, takes longer",
              .by_default = "1h"},
    flag_spec{.name = "--no-wait", .help = "return once the maintenance has started"}};

/// Indexed by pb::Maintenance::Step and Status. These names are JSON values.
constexpr std::array<std::string_view, pb::Maintenance::Step_ARRAYSIZE> maintenance_steps{
    "checking", "draining", "hook", "rebooting", "syncing", "returning"};
constexpr std::array<std::string_view, pb::Maintenance::Status_ARRAYSIZE> maintenance_states{
    "running", "done", "failed", "cancelled"};

template <class Names>
std::string maintenance_name_in(const Names& names, int number) {
  const auto position = static_cast<std::size_t>(number);
  return std::string{position < names.size() ? names.at(position) : "unknown"};
}

tl::expected<pb::MaintenanceStart, error> maintenance_request_of(const invocation& i) {
  pb::MaintenanceStart out;
  for (const auto& text : i.args) {
    const auto node = node_number(text);
    if (!node) return tl::unexpected(node.error());
    out.add_nodes(*node);
  }
  out.set_resume(i.has("--resume"));
  if (out.resume() && !i.args.empty())
    return refuse_flag("--resume", "continues with the remaining nodes, so it takes no NODE");
  out.set_allow_restarts(i.has("--allow-restarts"));
  const auto seconds = seconds_flag(i, "--step-timeout", step_timeout_max_seconds);
  if (!seconds) return tl::unexpected(seconds.error());
  out.set_step_timeout_seconds(*seconds);
  return out;
}

request propose_maintenance(const pb::MaintenanceStart& wanted, const request_context& c) {
  pb::Command command;
  *command.mutable_maintenance_start() = wanted;
  return propose(frame_kind::command, command, c);
}

/// Only validates the command line. The procedure sends the actual request.
result cluster_maintain(const invocation& i, const request_context& c) {
  return maintenance_request_of(i).map([&](const auto& r) { return propose_maintenance(r, c); });
}

class maintain_procedure final : public procedure {
 public:
  explicit maintain_procedure(const procedure_plan& plan)
      : inv_(plan.inv),
        op_(plan.op),
        timeout_ms_(plan.timeout_ms),
        waits_(plan.who == caller::person && !plan.inv.has("--no-wait")) {}

  task::step start(task_clock now) override {
    auto wanted = maintenance_request_of(inv_);
    if (!wanted) return finish_with(wanted.error());
    request_ = std::move(*wanted);
    hooks_due_ = deadline{now, hook_notice_ms};
    return on_timer(now);
  }

  task::step on_timer(task_clock now) override {
    if (std::exchange(awaits_hook_, false)) return check_next(now);
    pb::Query q;
    q.mutable_cluster_status();
    return send_poll(q);
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    auto got = result_of(r);
    if (task_id_ != 0) return follow(std::move(got), now);
    if (!got.ok()) return finish_with(std::move(got));
    if (got.answer->has_status()) return choose_nodes(got.answer->status(), now);
    if (got.answer->has_nodes()) return check_hook(got.answer->nodes().nodes(0), now);
    if (got.answer->has_forecast()) return check_node(got, now);
    if (!waits_) return finish_with(std::move(got));
    task_id_ = got.answer->maintenance().begun().index();
    silence_ = deadline{now, silence_max_ms};
    return on_timer(now);
  }

  [[nodiscard]] std::string background_hint() const override {
    return task_id_ == 0 ? std::string{} : background_task_hint("the maintenance", task_id_);
  }

 private:
  /// Long enough for the reboot of the only node that the client knows.
  static constexpr std::uint32_t silence_max_ms = 1'800'000;
  static constexpr std::uint32_t hook_notice_ms = 5'000;

  /// Takes the leader last, which saves elections.
  task::step choose_nodes(const pb::ClusterStatus& status, task_clock now) {
    const bool is_running =
        status.has_maintenance() && status.maintenance().status() == pb::Maintenance::RUNNING;
    if (request_.resume() || is_running) return send_start(now);
    if (!request_.nodes().empty()) return check_next(now);
    name_list skipped;
    for (const auto& m : status.members())
      if (m.state() == "ready" && m.role() != "witness")
        request_.add_nodes(m.id());
      else
        skipped.add("node " + std::to_string(m.id()) + " (" +
                    (m.role() == "witness" ? m.role() : m.state()) + ")");
    std::stable_partition(request_.mutable_nodes()->begin(), request_.mutable_nodes()->end(),
                          [&](std::uint64_t id) { return id != status.leader(); });
    auto next = check_next(now);
    if (!skipped.empty()) next.note = "skipping " + skipped.text();
    return next;
  }

  task::step check_next(task_clock now) {
    if (checked_ == request_.nodes_size()) return send_start(now);
    pb::Query q;
    q.mutable_node_show()->set_id(request_.nodes(checked_));
    return send_poll(q);
  }

  /// The cluster refuses a node without a hook, but learns of a new one only after a moment.
  task::step check_hook(const pb::Node& node, task_clock now) {
    awaits_hook_ = !node.has_maintenance_hook() && !hooks_due_.passed(now);
    if (awaits_hook_) return {.what = task::step::kind::wait, .wait_ms = 250};
    pb::Query q;
    q.mutable_cluster_plan()->add_drain(request_.nodes(checked_));
    q.mutable_cluster_plan()->set_keep_replicas(true);
    return send_poll(q);
  }

  task::step check_node(const command_result& got, task_clock now) {
    const auto& f = got.answer->forecast();
    const auto id = request_.nodes(checked_++);
    const auto node = "node " + std::to_string(id);
    if (const auto why = describe::refusal_of_absence(
            id, f, f.voters() < 3 ? "; a maintenance needs at least three voters" : ""))
      return finish_with(*why);
    auto restarts = printable(describe::staying_text(f));
    if (const auto cold = cold_migrations_text(got); !cold.empty())
      restarts += (restarts.empty() ? "" : "; ") + cold;
    if (!restarts.empty() && !request_.allow_restarts())
      return finish_with(
          make_error(errc::invalid_state, node + ": " + restarts,
                     "nothing was done; --allow-restarts accepts that they restart"));
    auto next = check_next(now);
    if (!restarts.empty()) next.note = node + ": " + restarts;
    return next;
  }

  [[nodiscard]] task::step send_start(task_clock now) const {
    return send_one(propose_maintenance(request_, {now.wall_ms, op_.client, op_.seq, timeout_ms_}));
  }

  task::step follow(command_result got, task_clock now) {
    task::step next{.what = task::step::kind::wait, .wait_ms = 500};
    if (!got.ok()) {
      if (is_worth_polling_again(got) && !silence_.passed(now)) return next;
      got.failure.hint = background_hint();
      return finish_with(std::move(got));
    }
    silence_ = deadline{now, silence_max_ms};
    const auto& m = got.answer->status().maintenance();
    if (m.begun().index() != task_id_)
      return finish_with(make_error(errc::cancelled, "the maintenance was replaced by another",
                                    "see `cluster status`"));
    auto text = maintenance_text(m, inv_.names());
    if (m.status() == pb::Maintenance::RUNNING) {
      if (text != last_status_ && !m.waiting().empty()) next.note = last_status_ = std::move(text);
      return next;
    }
    if (m.status() != pb::Maintenance::DONE)
      return finish_with(make_error(
          m.status() == pb::Maintenance::FAILED ? errc::invalid_state : errc::cancelled,
          "the maintenance " + text, "`cluster maintain --resume` continues with that node"));
    auto answer = std::make_shared<pb::Answer>();
    *answer->mutable_maintenance() = m;
    got.answer = std::move(answer);
    return finish_with(std::move(got));
  }

  const invocation inv_;
  const operation_id op_;
  const std::uint32_t timeout_ms_;
  const bool waits_;
  pb::MaintenanceStart request_;
  int checked_ = 0;  // the number of nodes whose forecast was checked
  bool awaits_hook_ = false;
  deadline hooks_due_;
  std::uint64_t task_id_ = 0;
  deadline silence_;
  std::string last_status_;
};

}  // namespace

std::string maintenance_text(const pb::Maintenance& m, const node_names& names) {
  if (m.status() == pb::Maintenance::DONE)
    return "maintained: " + names.of(m.nodes()) +
           "; rebooted: " + (m.rebooted().empty() ? "none" : names.of(m.rebooted()));
  auto out = "node " + names.of(current_node_of(m)) + " (" + std::to_string(m.done() + 1) + " of " +
             std::to_string(m.nodes_size()) + ")";
  if (m.status() == pb::Maintenance::CANCELLED) return "was cancelled at " + out;
  if (m.status() == pb::Maintenance::FAILED)
    return "stopped at " + out + ": " + printable(m.reason());
  out += ", " + maintenance_name_in(maintenance_steps, m.step());
  for (int i = 0; i < m.waiting_size(); ++i)
    out += (i == 0 ? ": " : "; ") + printable(m.waiting(i));
  return out;
}

json maintenance_json(const pb::Maintenance& m) {
  const bool is_done = m.status() == pb::Maintenance::DONE;
  return {
      {"task", m.begun().index()},
      {"status", maintenance_name_in(maintenance_states, m.status())},
      {"nodes", std::vector(m.nodes().begin(), m.nodes().end())},
      {"done_nodes", m.done()},
      {"node", is_done ? json(nullptr) : json(current_node_of(m))},
      {"step", is_done ? json(nullptr) : json(maintenance_name_in(maintenance_steps, m.step()))},
      {"rebooted", std::vector(m.rebooted().begin(), m.rebooted().end())},
      {"allow_restarts", m.allow_restarts()},
      {"waiting", std::vector(m.waiting().begin(), m.waiting().end())},
      {"reason", m.reason()}};
}

command_spec cluster_maintain_command() {
  return {"cluster",
          "maintain",
          maintain_args,
          maintain_flags,
          "patch and reboot all hosts, or those named, one at a time",
          "cluster maintain 2 3",
          contract::log_entry(stops("With --allow-restarts, guests that cannot migrate live are "
                                    "shut down and started again.")
                                  .with("--allow-restarts|--resume"),
                              "Maintenance")
              .waits("done", "respond when all nodes are maintained"),
          action::request,
          cluster_maintain,
          [](const procedure_plan& plan) -> std::unique_ptr<procedure> {
            return std::make_unique<maintain_procedure>(plan);
          }};
}

view maintenance_view() {
  return {pb::Answer::kMaintenanceFieldNumber,
          [](const command_result& r, const invocation& inv, std::size_t) {
            const auto& m = r.answer->maintenance();
            if (m.status() != pb::Maintenance::RUNNING)
              return maintenance_text(m, inv.names()) + "\n";
            return "the maintenance has started as task " + std::to_string(m.begun().index()) +
                   "\n";
          },
          [](const command_result& r, const invocation*) {
            return maintenance_json(r.answer->maintenance());
          }};
}

}  // namespace blixard::cli
