// `vm migrate`: says how the VM will move, has it move in that way, and looks at it until it has.
//
//   what would happen? ─► tell the person ─► the command ─► vm show, ... ─► it is there, or stays
//
// The cluster does the work: whoever stops waiting stops nothing.
#include "runtime/cli/commands/vm/vm_migrate.hpp"

#include <cstdint>
#include <string>
#include <utility>

#include "messages/domain/vm_replicas.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/build.hpp"

namespace blixard::cli {
namespace {

constexpr std::uint32_t live_moves_level = 2;

/// Members of earlier releases would move it cold all the same.
bool insists_on_live(const invocation& i) { return i.has("--live") || i.has("--verify"); }

tl::expected<pb::VmMove, error> move_of(const invocation& i) {
  if (auto ok = build::check_vm(i); !ok) return tl::unexpected(ok.error());
  for (const auto& [a, b] : {std::pair{"--to", "--abort"},
                             {"--cold", "--abort"},
                             {"--live", "--abort"},
                             {"--verify", "--abort"},
                             {"--cold", "--live"},
                             {"--cold", "--verify"},
                             {"--until-done", "--no-wait"}})
    if (i.has(a) && i.has(b))
      return build::refuse(std::string{a} + " and " + b + " contradict each other");
  pb::VmMove move;
  move.set_tenant(build::tenant_of(i));
  move.set_name(i.args[0]);
  const auto to = i.value("--to");
  move.set_anywhere(!to && !i.has("--abort"));
  if (to) {
    const auto node = build::node_number(*to);
    if (!node) return build::at_flag("--to", node.error());
    move.set_to(*node);
  }
  move.set_cold(i.has("--cold"));
  move.set_only_live(i.has("--live"));
  move.set_verify(i.has("--verify"));
  return move;
}

build::result propose_move(const pb::VmMove& move, const request_context& c) {
  pb::Command command;
  *command.mutable_vm_move() = move;
  return build::propose(frame_kind::command, command, c);
}

std::string plan_text(const pb::MovePlan& plan, const std::string& vm, const node_names& names) {
  auto out = vm + " moves " + (plan.live() ? "live" : "cold") + " from node " +
             names.of(plan.from()) + " to node " + names.of(plan.to());
  out += plan.live() ? ": its guest goes on"
                     : ", so it is shut down and started there: " + printable(plan.reason());
  if (plan.disk_bytes() != 0)
    out += "; its disk (" + format_size(plan.disk_bytes()) + ") is copied first";
  if (plan.disk_bytes() != 0 && plan.why().code() == pb::Why::COLD_ONE_COPY)
    out += ", and for that it is restarted here, too";
  return out;
}

std::string step_text(const pb::Vm& vm, const node_names& names) {
  if (const auto* copy = copy_on(vm, node_id{vm.move_to()}); copy != nullptr && !is_good(*copy))
    return "copying its disk, " + std::to_string(copy->percent()) + " %";
  if (!vm.moving().live()) return "shutting down on node " + names.of(vm.node());
  const auto& sent = vm.moving().progress();
  if (sent.total_bytes() == 0) return "sending its memory";
  if (sent.left_bytes() == 0 && vm.moving().verify()) return "comparing its memory";
  auto out = "sent " + format_size(sent.sent_bytes()) + " of memory, " +
             format_size(sent.left_bytes()) + " left";
  if (sent.throttle_percent() != 0)
    out += "; the guest is slowed down by " + std::to_string(sent.throttle_percent()) + " %";
  return out;
}

std::string downtime_text(const pb::Moved& moved) {
  return "the guest stood still for " + std::to_string(moved.still_ms()) + " ms" +
         (moved.verified() ? ", and its memory was equal on both nodes" : "");
}

/// Nothing copies the disk of a VM that is stopped.
bool is_stuck(const pb::Vm& vm) {
  return vm.desired() == pb::DESIRED_STOPPED && vm.phase() == pb::PHASE_STOPPED &&
         !is_ready_to_move(vm);
}

class moving final : public procedure {
 public:
  explicit moving(const procedure_plan& plan)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms), op_(plan.op) {}

  task::step start(task_clock now) override {
    until_ = deadline(now, timeout_ms_);
    auto move = move_of(inv_);
    if (!move) return finish_with(move.error());
    move_ = std::move(*move);
    pb::Query query;
    *query.mutable_move_plan() = move_;
    return send_one(build::ask(query, inv_, {.now_ms = now.wall_ms, .timeout_ms = timeout_ms_}));
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t which) override {
    auto got = result_of(r);
    if (which == 0) return begin(std::move(got), now);
    if (which == 1 && (!got.ok() || !waits_ || got.answer->vm().move_to() == 0))
      return finish_with(std::move(got));
    if (!got.ok()) {  // a leader may be on its way
      const auto code = got.failure.code;
      const bool is_final = code == errc::not_found || code == errc::permission_denied ||
                            code == errc::unauthenticated;
      return is_final || ++failures_ > failures_max ? finish_with(std::move(got)) : wait(now, {});
    }
    failures_ = 0;
    if (which == 1) {
      id_ = got.answer->vm().move().index();
      to_ = got.answer->vm().move_to();
    }
    return look_at(std::move(got), now);
  }

  task::step on_timer(task_clock now) override {
    return send_one(build::vm_show(inv_, {.now_ms = now.wall_ms, .timeout_ms = one_look_ms}));
  }

  [[nodiscard]] std::string what_goes_on() const override {
    if (to_ == 0) return {};
    return "the move continues: `" + about("vm show") + "` says how far it is, and `" +
           about("vm migrate") + " --abort` cancels it";
  }

 private:
  static constexpr std::uint32_t look_every_ms = 100;
  static constexpr std::uint32_t one_look_ms = 5'000;
  static constexpr int failures_max = 100;  // of looks, in a row

  [[nodiscard]] std::string about(const char* command) const {
    return command_about(command, move_.tenant(), move_.name());
  }

  /// Without a plan the command itself says what is wrong, or is one of an earlier release.
  task::step begin(command_result planned, task_clock now) {
    const bool has_plan = planned.ok() && planned.answer->has_move_plan();
    if (!has_plan && insists_on_live(inv_))
      return planned.ok() || planned.failure.code == errc::unsupported
                 ? finish_with(members_are_older())
                 : finish_with(std::move(planned));
    std::string note;
    if (has_plan && planned.answer->move_plan().to() != planned.answer->move_plan().from()) {
      const auto& plan = planned.answer->move_plan();
      note = plan_text(plan, move_.name(), inv_.names());
      waits_ = !inv_.has("--no-wait");
      // What was said holds.
      move_.set_to(plan.to());
      move_.clear_anywhere();
      move_.set_only_live(plan.live());
    }
    auto step = send_one(propose_move(move_, {.now_ms = now.wall_ms,
                                              .client = op_.client,
                                              .seq = op_.seq,
                                              .timeout_ms = until_.left_ms(now)}));
    step.note = std::move(note);
    return step;
  }

  task::step look_at(command_result got, task_clock now) {
    const auto& vm = got.answer->vm();
    if (id_ == 0) return finish_with(std::move(got));  // moves have no numbers below level 2
    if (vm.move().index() == id_ && is_stuck(vm))
      return finish_with(make_error(
          errc::invalid_state,
          move_.name() + " was stopped before its disk was on node " + inv_.names().of(to_),
          "`" + about("vm start") + "`, then move it again: a copy is made while it runs"));
    if (vm.move().index() == id_ || vm.arrival().moved().index() == id_)
      return wait(now, move_.name() + " moves " + move_text(vm, inv_.names()));
    const auto& moved = vm.moved();
    if (moved.index() != id_) {
      if (vm.node() == to_) return finish_with(std::move(got));
      const auto last = vm.events().empty() ? std::string{} : vm.events().rbegin()->text();
      return finish_with(make_error(
          errc::cancelled,
          move_.name() + " has not moved to node " + inv_.names().of(to_) + ": " + printable(last),
          "`" + about("vm show") + "` has its history"));
    }
    if (moved.outcome() == pb::Moved::FAILED)
      return finish_with(
          make_error(errc::conflict,
                     move_.name() + " stays on node " + inv_.names().of(moved.from()) + ": " +
                         printable(moved.reason()),
                     "`" + about("vm migrate") + " --cold` shuts it down and moves it"));
    if (moved.outcome() != pb::Moved::ARRIVED)
      return finish_with(make_error(
          errc::conflict, move_.name() + " has moved, but its memory was lost: it starts anew",
          "`" + about("vm show") + "` has its history"));
    auto note = downtime_text(moved);
    auto step = finish_with(std::move(got));
    step.note = std::move(note);
    return step;
  }

  /// It takes as long as disk and memory are large: only --timeout ends the wait.
  [[nodiscard]] task::step wait(task_clock now, std::string progress) const {
    if (inv_.has("--timeout") && until_.passed(now))
      return finish_with(make_error(errc::timeout, "timed out", what_goes_on()));
    return {
        .what = task::step::kind::wait, .wait_ms = look_every_ms, .progress = std::move(progress)};
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  const operation_id op_;
  deadline until_;
  pb::VmMove move_;
  bool waits_ = false;
  std::uint64_t id_ = 0;  // pb::Begun.index
  std::uint64_t to_ = 0;  // 0: the command has not been answered
  int failures_ = 0;
};

}  // namespace

build::result build::vm_move(const invocation& i, const request_context& c) {
  return move_of(i).and_then([&](const pb::VmMove& move) { return propose_move(move, c); });
}

/// Without these flags it is one command, with the answer and the exit code that scripts know. On a
/// terminal as_run_for() adds --until-done.
std::unique_ptr<procedure> make_move(const procedure_plan& plan) {
  const auto& inv = plan.inv;
  const bool is_read = plan.who == caller::person && inv.value("-o") != "json";
  if (!inv.has("--abort") && (inv.has("--until-done") || (is_read && inv.has("--no-wait"))))
    return std::make_unique<moving>(plan);
  return insists_on_live(inv) ? make_from_level(plan, live_moves_level) : nullptr;
}

std::string move_text(const pb::Vm& vm, const node_names& names) {
  if (vm.move_to() == 0)
    return vm.has_arrival()
               ? "live to node " + names.of(vm.node()) + ": its guest is about to go on"
               : std::string{};
  const auto& how = vm.moving();
  auto out = std::string{how.live() ? "live" : "cold"} + " to node " + names.of(vm.move_to()) +
             ": " + step_text(vm, names);
  if (how.reason().empty()) return out;
  return out + " (" +
         (how.live() ? "try " + std::to_string(how.failures() + 1) + ", after: " : "") +
         printable(how.reason()) + ")";
}

std::string last_move_text(const pb::Vm& vm, const node_names& names) {
  if (!vm.has_moved()) return {};
  const auto& moved = vm.moved();
  const auto out = "from node " + names.of(moved.from()) + " to node " + names.of(moved.to()) +
                   ", " + format_utc(moved.time_ms()) + ": ";
  if (moved.outcome() == pb::Moved::FAILED) return out + "failed: " + printable(moved.reason());
  if (moved.outcome() != pb::Moved::ARRIVED)
    return out + "its memory was lost, and it started anew";
  return out + downtime_text(moved);
}

json move_json(const pb::Vm& vm) {
  if (vm.move_to() == 0 && !vm.has_arrival()) return nullptr;
  const bool arrives = vm.move_to() == 0;
  const auto& how = vm.moving();
  const char* step = arrives                 ? "arrival"
                     : !is_ready_to_move(vm) ? "disk"
                     : how.live()            ? "memory"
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

json last_move_json(const pb::Vm& vm) {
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
