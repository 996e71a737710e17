// `vm migrate`: announces whether the migration will be live or cold, starts it as announced, and
// polls until it ends.
//
//   query the plan ─► print it ─► ask before a restart ─► send the command ─► poll `vm show`
//
// The cluster performs the migration, so it continues if the client stops waiting.
#include "runtime/cli/commands/vm/vm_migrate.hpp"

#include <algorithm>
#include <cstdint>
#include <string>
#include <utility>

#include "messages/domain/idle_disks.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/domain/vm_stops.hpp"
#include "messages/limits.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/build.hpp"
#include "runtime/cli/core/node_job.hpp"

namespace blixard::cli {
namespace {

tl::expected<pb::VmMove, error> migration_request_of(const invocation& i) {
  if (auto ok = build::check_vm(i); !ok) return tl::unexpected(ok.error());
  for (const auto& [a, b] : {std::pair{"--to", "--abort"},
                             {"--cold", "--abort"},
                             {"--live", "--abort"},
                             {"--verify", "--abort"},
                             {"--cold", "--live"},
                             {"--cold", "--verify"},
                             {"--max-downtime", "--abort"},
                             {"--max-downtime", "--cold"},
                             {"--max-downtime", "--verify"},
                             {"--dry-run", "--wait"},
                             {"--dry-run", "--abort"},
                             {"--until-done", "--no-wait"}})
    if (i.has(a) && i.has(b))
      return build::refuse(std::string{a} + " and " + b + " cannot be combined");
  pb::VmMove migration;
  migration.set_tenant(build::tenant_of(i));
  migration.set_name(i.args[0]);
  const auto to = i.value("--to");
  migration.set_anywhere(!to && !i.has("--abort"));
  if (to) {
    const auto node = build::node_number(*to);
    if (!node) return build::at_flag("--to", node.error());
    migration.set_to(*node);
  }
  migration.set_cold(i.has("--cold"));
  migration.set_only_live(i.has("--live"));
  migration.set_verify(i.has("--verify"));
  if (const auto text = i.value("--max-downtime")) {
    const auto limit_ms = parse_duration_ms(*text);
    if (!limit_ms) return build::at_flag("--max-downtime", limit_ms.error());
    // The cluster checks the range. It would take 0 for the default.
    migration.set_max_downtime_ms(
        static_cast<std::uint32_t>(std::clamp<std::uint64_t>(*limit_ms, 1, UINT32_MAX)));
  }
  return migration;
}

build::result propose_migration(const pb::VmMove& migration, const request_context& c) {
  pb::Command command;
  *command.mutable_vm_move() = migration;
  return build::propose(frame_kind::command, command, c);
}

std::string plan_text(const pb::MovePlan& plan, const std::string& vm, const node_names& names) {
  auto out = vm + (plan.live() ? " live" : " cold") + " from node " + names.of(plan.from()) +
             " to node " + names.of(plan.to());
  if (plan.is_stopped())
    out += ": it is stopped";
  else if (!plan.live())
    out += (plan.kills() ? " (the paused guest cannot shut down, and is killed): "
                         : " (shutdown and restart): ") +
           printable(plan.reason());
  if (plan.disk_bytes() != 0)
    out += "; its disk (" + format_size(plan.disk_bytes()) + ") is copied first";
  if (plan.disk_bytes() != 0 && plan.why().code() == pb::Why::COLD_ONE_COPY)
    out += ", which requires an extra restart on the source node";
  return out;
}

bool restarts_guest(const pb::MovePlan& plan) {
  return plan.refusal().empty() && !plan.live() && !plan.is_stopped();
}

std::string tracking_advice(const std::string& tenant, const std::string& vm) {
  return "after `" + command_about("vm set", tenant, vm) +
         " --track-changes` and one restart, it migrates live";
}
std::string tracking_advice(const invocation& inv) {
  return tracking_advice(build::tenant_of(inv), std::string{inv.arg(0)});
}

json migration_plan_json(const pb::MovePlan& plan) {
  return {{"node", plan.to()},
          {"suitable", plan.refusal().empty()},
          {"live", plan.live()},
          {"restarts_guest", restarts_guest(plan)},
          {"kills_guest", plan.kills()},
          {"reason", plan.refusal().empty() ? plan.reason() : plan.refusal()},
          {"live_with_track_changes", plan.needs_tracking()},
          {"copied_bytes", plan.disk_bytes()}};
}

std::string step_text(const pb::Vm& vm, const node_names& names) {
  if (const auto* replica = replica_on(vm, node_id{vm.move_to()});
      replica != nullptr && !is_in_sync(*replica))
    return "copying the disk, " + std::to_string(replica->percent()) + " %" +
           time_left_text(replica->seconds_left());
  if (!vm.moving().live()) return "shutting down on node " + names.of(vm.node());
  const auto& sent = vm.moving().progress();
  if (sent.total_bytes() == 0) return "sending memory";
  if (sent.left_bytes() == 0 && vm.moving().verify()) return "comparing memory";
  auto out = "sent " + format_size(sent.sent_bytes()) + " of memory, " +
             format_size(sent.left_bytes()) + " left";
  if (sent.throttle_percent() != 0)
    out += "; the guest is throttled by " + std::to_string(sent.throttle_percent()) + " %";
  return out;
}

std::string downtime_text(const pb::Vm& vm) {
  const auto& moved = vm.moved();
  auto out = "downtime: " + std::to_string(moved.still_ms()) + " ms";
  if (moved.max_downtime_ms() != 0 && moved.still_ms() > moved.max_downtime_ms())
    out += ", over the limit of " + std::to_string(moved.max_downtime_ms()) + " ms";
  if (!moved.verified()) return out;
  return out + "; the memory was identical on both nodes" +
         (vm.accelerator() == "kvm" ? ", apart from as many pages as KVM itself may write" : "");
}

/// Returns true if the VM stopped before the target had its disk, and must start for the copy.
bool is_stuck(const pb::Vm& vm) {
  return vm.desired() == pb::DESIRED_STOPPED && vm.phase() == pb::PHASE_STOPPED &&
         !is_ready_to_migrate(vm) && !can_copy_disks(vm, limits::level);
}

class migration_watch final : public procedure {
 public:
  explicit migration_watch(const procedure_plan& plan)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms), op_(plan.op) {}

  task::step start(task_clock now) override {
    deadline_ = deadline(now, timeout_ms_);
    auto migration = migration_request_of(inv_);
    if (!migration) return finish_with(migration.error());
    request_ = std::move(*migration);
    pb::Query query;
    *query.mutable_move_plan() = request_;
    return send_one(
        build::read_request(query, inv_, {.now_ms = now.wall_ms, .timeout_ms = timeout_ms_}));
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t which) override {
    auto got = result_of(r);
    if (which == 0) return announce(got, now);
    if (which == 1 && (!got.ok() || !wait_for_completion_ || got.answer->vm().move_to() == 0))
      return finish_with(std::move(got));
    if (!got.ok()) {  // a leader election may be in progress
      const auto code = got.failure.code;
      const bool is_final = code == errc::not_found || code == errc::permission_denied ||
                            code == errc::unauthenticated;
      return is_final || ++failures_ > failures_max ? finish_with(std::move(got)) : wait(now, {});
    }
    failures_ = 0;
    if (which == 1) {
      migration_id_ = got.answer->vm().move().index();
      target_node_ = got.answer->vm().move_to();
    }
    return check_progress(std::move(got), now);
  }

  task::step on_timer(task_clock now) override {
    return send_one(build::vm_show(inv_, {.now_ms = now.wall_ms, .timeout_ms = poll_timeout_ms}));
  }

  [[nodiscard]] std::string background_hint() const override {
    if (target_node_ == 0) return {};
    return "the migration continues: `" + command_for_vm("vm show") +
           "` shows its progress, and `" + command_for_vm("vm migrate") + " --abort` cancels it";
  }

 private:
  static constexpr std::uint32_t poll_interval_ms = 100;
  static constexpr std::uint32_t poll_timeout_ms = 5'000;
  static constexpr int failures_max = 100;  // consecutive failed polls

  [[nodiscard]] std::string command_for_vm(const char* command) const {
    return command_about(command, request_.tenant(), request_.name());
  }

  /// If the plan is refused, the command is still sent, and reports the error itself.
  task::step announce(const command_result& planned, task_clock now) {
    if (is_transient_failure(planned) || planned.failure.code == errc::no_leader)
      return finish_with(planned);
    const auto plan = planned.ok() ? planned.answer->move_plan() : pb::MovePlan{};
    if (plan.to() == plan.from()) return send_migration(now);
    wait_for_completion_ = !inv_.has("--no-wait");
    // Bind the command to the plan that was announced.
    request_.set_to(plan.to());
    request_.clear_anywhere();
    request_.set_only_live(plan.live());
    auto step = send_migration(now);
    step.note = "migrating " + plan_text(plan, request_.name(), inv_.names());
    if (plan.needs_tracking()) step.note += "; " + tracking_advice(inv_);
    return step;
  }

  [[nodiscard]] task::step send_migration(task_clock now) const {
    return send_one(propose_migration(request_, {.now_ms = now.wall_ms,
                                                 .client = op_.client,
                                                 .seq = op_.seq,
                                                 .timeout_ms = deadline_.left_ms(now)}));
  }

  task::step check_progress(command_result got, task_clock now) {
    const auto& vm = got.answer->vm();
    // A migration that was stored without an id cannot be followed.
    if (migration_id_ == 0) return finish_with(std::move(got));
    if (vm.move().index() == migration_id_ && is_stuck(vm))
      return finish_with(
          make_error(errc::invalid_state,
                     request_.name() + " was stopped before its disk was copied to node " +
                         inv_.names().of(target_node_),
                     "run `" + command_for_vm("vm start") +
                         "` and migrate again: the disk must first be created or rolled back"));
    if (vm.move().index() == migration_id_ || vm.arrival().moved().index() == migration_id_)
      return wait(now, "migrating " + request_.name() + " " + migration_text(vm, inv_.names()));
    const auto& moved = vm.moved();
    if (moved.index() != migration_id_) {
      if (vm.node() == target_node_) return finish_cold(std::move(got));
      const auto last = vm.events().empty() ? std::string{} : vm.events().rbegin()->text();
      return finish_with(make_error(errc::cancelled,
                                    request_.name() + " did not migrate to node " +
                                        inv_.names().of(target_node_) + ": " + printable(last),
                                    "`" + command_for_vm("vm show") + "` shows the VM's history"));
    }
    if (moved.outcome() == pb::Moved::FAILED)
      return finish_with(make_error(
          errc::conflict,
          request_.name() + " stays on node " + inv_.names().of(moved.from()) + ": " +
              printable(moved.reason()),
          (moved.why().code() == pb::Why::DOWNTIME_TOO_LONG
               ? "--max-downtime allows a longer pause; `"
               : "`") +
              command_for_vm("vm migrate") + " --cold` shuts down the VM and migrates it"));
    if (moved.outcome() != pb::Moved::ARRIVED)
      return finish_with(make_error(
          errc::conflict, request_.name() + " was migrated, but lost its memory and is restarting",
          "`" + command_for_vm("vm show") + "` shows the VM's history"));
    auto note = downtime_text(vm);
    auto step = finish_with(std::move(got));
    step.note = std::move(note);
    return step;
  }

  [[nodiscard]] task::step finish_cold(command_result got) const {
    std::string note;
    for (const auto& event : got.answer->vm().events())
      if (event.index() > migration_id_ && was_killed(event.why()))
        note = got.warnings.emplace_back("the guest of " + request_.name() +
                                         " did not shut down, and was killed");
    auto step = finish_with(std::move(got));
    step.note = std::move(note);
    return step;
  }

  /// Waits for the next poll. A migration takes longer with larger disks and memory, so only an
  /// explicit --timeout ends the wait.
  [[nodiscard]] task::step wait(task_clock now, std::string progress) const {
    if (inv_.has("--timeout") && deadline_.passed(now))
      return finish_with(make_error(errc::timeout, "timed out", background_hint()));
    return {.what = task::step::kind::wait,
            .wait_ms = poll_interval_ms,
            .progress = std::move(progress)};
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  const operation_id op_;
  deadline deadline_;
  pb::VmMove request_;
  bool wait_for_completion_ = false;
  std::uint64_t migration_id_ = 0;  // the migration's id (pb::Begun.index)
  std::uint64_t target_node_ = 0;   // target node; 0 until the command is answered
  int failures_ = 0;
};

}  // namespace

build::result build::vm_migrate(const invocation& i, const request_context& c) {
  return migration_request_of(i).and_then([&](const pb::VmMove& migration) -> result {
    if (!i.has("--dry-run")) return propose_migration(migration, c);
    pb::Command command;
    command.set_time_ms(c.now_ms);
    *command.mutable_vm_move() = migration;
    pb::Query query;
    query.set_trial(command.SerializeAsString());
    return read_request(query, i, c);
  });
}

/// Without --until-done or --no-wait, `vm migrate` is a single request, with the reply and exit
/// code that scripts expect. On a terminal, adapt_to_output() adds --until-done.
std::string migration_advice(const command_result& tried) {
  if (!tried.answer || !tried.answer->migration().plan().needs_tracking()) return {};
  const auto& vm = tried.answer->vm().spec();
  return printable("Hint: " + tracking_advice(vm.tenant(), vm.name())) + ".\n";
}

std::unique_ptr<procedure> make_migration(const procedure_plan& plan) {
  const auto& inv = plan.inv;
  const bool is_human_output = plan.who == caller::person && inv.value("-o") != "json";
  const bool waits = inv.has("--until-done") || inv.value("--wait") == "";
  if (inv.has("--abort") || inv.has("--dry-run") ||
      !(waits || (is_human_output && inv.has("--no-wait"))))
    return nullptr;
  return std::make_unique<migration_watch>(plan);
}

std::string migration_preview_text(const pb::MigrationPreview& preview, const invocation& inv) {
  std::string out;
  if (preview.has_plan())
    out = "would migrate " + plan_text(preview.plan(), inv.args[0], inv.names()) + "\n";
  if (preview.plan().needs_tracking()) out += tracking_advice(inv) + "\n";
  text_table table({"NODE", "MIGRATION", ">COPIES", "REASON"});
  for (const auto& plan : preview.targets()) {
    const bool is_refused = !plan.refusal().empty();
    table.add({inv.names().of(plan.to()),
               is_refused    ? "refused"
               : plan.live() ? "live"
                             : "cold",
               plan.disk_bytes() == 0 ? "-" : format_size(plan.disk_bytes()),
               plan.live()
                   ? "-"
                   : printable(inv.names().in(is_refused ? plan.refusal() : plan.reason()))});
  }
  if (!preview.targets().empty()) out += table.str();
  if (preview.truncated()) out += "there are more nodes; --to checks one of them\n";
  return out + "dry run: nothing was changed\n";
}

json migration_preview_json(const pb::MigrationPreview& preview) {
  json targets = json::array();
  for (const auto& plan : preview.targets()) targets.push_back(migration_plan_json(plan));
  return {{"plan", preview.has_plan() ? migration_plan_json(preview.plan()) : json{}},
          {"targets", std::move(targets)},
          {"truncated", preview.truncated()}};
}

std::string migration_text(const pb::Vm& vm, const node_names& names) {
  if (vm.move_to() == 0)
    return vm.has_arrival()
               ? "live to node " + names.of(vm.node()) + ": the guest is about to resume"
               : std::string{};
  const auto& how = vm.moving();
  auto out = std::string{how.live() ? "live" : "cold"} + " to node " + names.of(vm.move_to()) +
             ": " + step_text(vm, names);
  if (how.reason().empty()) return out;
  return out + " (" +
         (how.live() ? "attempt " + std::to_string(how.failures() + 1) + "; previous failure: "
                     : "") +
         printable(how.reason()) + ")";
}

std::string last_migration_text(const pb::Vm& vm, const node_names& names) {
  if (!vm.has_moved()) return {};
  const auto& moved = vm.moved();
  const auto out = "from node " + names.of(moved.from()) + " to node " + names.of(moved.to()) +
                   ", " + format_utc(moved.time_ms()) + "; ";
  if (moved.outcome() == pb::Moved::FAILED) return out + "failed: " + printable(moved.reason());
  if (moved.outcome() != pb::Moved::ARRIVED) return out + "the VM lost its memory and restarted";
  return out + downtime_text(vm);
}

json migration_json(const pb::Vm& vm) {
  if (vm.move_to() == 0 && !vm.has_arrival()) return nullptr;
  const bool arrives = vm.move_to() == 0;
  const auto& how = vm.moving();
  const char* step = arrives                    ? "arrival"
                     : !is_ready_to_migrate(vm) ? "disk"
                     : how.live()               ? "memory"
                                                : "shutdown";
  return {{"id", arrives ? vm.arrival().moved().index() : vm.move().index()},
          {"to", arrives ? vm.node() : vm.move_to()},
          {"live", arrives || how.live()},
          {"step", step},
          {"reason", how.reason()},
          {"failures", how.failures()},
          {"sent_bytes", how.progress().sent_bytes()},
          {"left_bytes", how.progress().left_bytes()}};
}

json last_migration_json(const pb::Vm& vm) {
  if (!vm.has_moved()) return nullptr;
  const auto& moved = vm.moved();
  const char* outcome = moved.outcome() == pb::Moved::ARRIVED  ? "arrived"
                        : moved.outcome() == pb::Moved::FAILED ? "failed"
                                                               : "started_anew";
  return {{"id", moved.index()},
          {"outcome", outcome},
          {"from", moved.from()},
          {"to", moved.to()},
          {"time_ms", moved.time_ms()},
          {"still_ms", moved.still_ms()},
          {"sent_bytes", moved.sent_bytes()},
          {"verified", moved.verified()},
          {"reason", moved.reason()}};
}

}  // namespace blixard::cli
