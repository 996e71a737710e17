#include "runtime/cli/core/task_follower.hpp"

#include <algorithm>
#include <utility>

#include "messages/limits.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/cli/core/node_job.hpp"
#include "runtime/describe/tasks.hpp"

namespace blixard::cli {
namespace {

constexpr std::uint32_t follower_pause_min_ms = 30;
constexpr std::uint32_t follower_pause_max_ms = 400;
/// Long enough for a restart of the only node that the client knows.
constexpr std::uint32_t follower_silence_ms = 120'000;

/// The timeout of a JSON line limits the whole command, unless that has a --timeout of its own.
bool limits_waiting(const procedure_plan& plan) {
  const auto& inv = plan.inv;
  return inv.has(has_time_limit) ||
         (plan.who == caller::program && inv.has(time_limit.name) &&
          !std::ranges::contains(inv.spec->flags, time_limit.name, &flag_spec::name));
}

std::string steps_progress_text(const pb::Task& task) {
  auto out = waits_text(task);
  if (task.step_count() == 0 || out.empty()) return out;
  for (const auto& step : task.steps())
    if (step.state() == pb::Task::RUNNING && step.has_work() && task.waiting_size() == 1)
      out += " (" + task_progress_text(step.work()) + ")";
  return task_progress_text(task) + " done; " + out;
}

}  // namespace

task::step send_poll(const pb::Query& query) {
  return send_one(build::make_request(frame_kind::query, query, {.timeout_ms = 5'000}));
}

bool is_worth_polling_again(const command_result& r) {
  const auto code = r.failure.code;
  return is_transient_failure(r) || code == errc::no_leader || code == errc::not_leader ||
         code == errc::leadership_lost;
}

std::string task_progress_text(const pb::Task& t) {
  if (t.cancelled()) return "cancelled";
  if (const auto all = t.step_count(); all != 0)
    return std::to_string(t.steps_done()) + " of " + std::to_string(all) +
           (all == 1 ? " step" : " steps");
  if (t.kind() == pb::Task::DRAIN && t.vms() != 0)
    return std::to_string(t.vms_done()) + " of " + std::to_string(t.vms()) +
           (t.vms() == 1 ? " VM" : " VMs");
  auto percent = dash_if(!t.has_percent(), std::to_string(t.percent()) + " %");
  if (!t.has_progress()) return percent + time_left_text(t.seconds_left());
  const auto& p = t.progress();
  if (p.idle_until_ms() != 0)
    return "idle, ends in " +
           format_duration_ms((t.seconds_left() / 60 + 1) * std::uint64_t{60'000});
  const std::string step{describe::name_of(p.step())};
  if (p.total() != 0) return step + ", " + percent + " of " + format_size(p.total());
  return p.done() == 0 ? step : step + ", " + format_size(p.done());
}

std::string waits_text(const pb::Task& task) {
  std::string out;
  for (const auto& one : task.waiting()) out += (out.empty() ? "" : "; ") + printable(one);
  return task.more_waits() == 0 ? out
                                : out + "; and " + std::to_string(task.more_waits()) + " more";
}

tl::expected<request, error> workflow_request(pb::WorkflowStart what, const request_context& c) {
  pb::Command command;
  *command.mutable_workflow_start() = std::move(what);
  auto out = build::propose(frame_kind::planned, command, c);
  if (out.body.size() <= limits::command_max_bytes) return out;
  return build::refuse("the task is too large for one command",
                       "restore a part at a time, with --tenant or --label", errc::too_large);
}

// ---------------------------------------------------------------- task_follower

task_follower::task_follower(const procedure_plan& plan)
    : timeout_ms_(plan.timeout_ms), has_limit_(limits_waiting(plan)) {}

task::step task_follower::start(tl::expected<request, error> what, task_clock now) {
  id_ = 0;
  seen_.Clear();
  reported_.clear();
  until_ = deadline{now, timeout_ms_};
  return send_one(std::move(what));
}

task::step task_follower::follow(std::uint64_t id, task_clock now) {
  id_ = id;
  end_.task_id = id;
  until_ = deadline{now, timeout_ms_};
  return on_timer();
}

task::step task_follower::on_timer() const {
  pb::Query q;
  q.set_task_show(id_);
  q.set_with_finished(true);
  return send_poll(q);
}

std::nullopt_t task_follower::end_with(error why) {
  end_.failure = std::move(why);
  return std::nullopt;
}

std::optional<task::step> task_follower::on_reply(const reply& r, task_clock now) {
  auto got = result_of(r);
  const bool has_task = got.ok() && !got.answer->tasks().items().empty();
  if (id_ == 0) {
    end_ = got;
    end_.answer = nullptr;
    if (!has_task) return std::nullopt;
    seen_ = got.answer->tasks().items(0);
    end_.task_id = id_ = seen_.id();
    was_running_ = id_ != got.index.value();
    return wait(now, was_running_
                         ? "following task " + std::to_string(id_) + ", which is already doing that"
                         : "");
  }
  if (is_worth_polling_again(got)) {
    if (!silent_until_) silent_until_.emplace(now, follower_silence_ms);
    got.failure.hint = background_hint();
    return silent_until_->passed(now) ? end_with(got.failure) : wait(now, {});
  }
  silent_until_.reset();
  // Below level 6, a finished task is not kept. Only drains are followed then.
  if (got.failure.code == errc::not_found && seen_.step_count() == 0) {
    seen_.set_state(pb::Task::DONE);
    return std::nullopt;
  }
  if (!got.ok())
    return end_with(make_error(got.failure.code, got.failure.message,
                               "see `event list --from " + std::to_string(id_) + "`"));
  if (has_task) seen_ = got.answer->tasks().items(0);
  auto note = report_ended_steps();
  if (!has_ended()) return wait(now, std::move(note));
  const auto steps = "`task show " + std::to_string(id_) + "` lists its steps";
  if (seen_.state() == pb::Task::DONE) return std::nullopt;
  if (seen_.state() == pb::Task::CANCELLED)
    return end_with(make_error(errc::cancelled, "the " + seen_.what() + " was cancelled", steps));
  const auto& failure = seen_.failure();
  return end_with(make_error(
      failure.code() == 0 ? errc::invalid_state : static_cast<errc>(failure.code()),
      "the " + describe::failure_report(seen_), failure.hint().empty() ? steps : failure.hint()));
}

std::string task_follower::report_ended_steps() {
  std::string out;
  for (const auto& step : seen_.steps()) {
    if (step.state() == pb::Task::RUNNING || step.state() == pb::Task::PENDING ||
        seen_.step_count() == 0 || !reported_.insert(step.number()).second)
      continue;
    if (on_step)
      on_step(step);
    else if (step.state() == pb::Task::DONE)
      out += (out.empty() ? "done: " : ", ") + printable(step.what());
  }
  return out;
}

std::optional<task::step> task_follower::wait(task_clock now, std::string note) {
  const auto progress = steps_progress_text(seen_);
  if (has_timed_out(now))
    return end_with(make_error(
        errc::timeout, "timed out" + (progress.empty() ? "" : ": " + progress), background_hint()));
  // A poll's answer grows with the number of steps.
  pause_ms_ = std::min(pause_ms_ + follower_pause_min_ms, follower_pause_max_ms);
  return task::step{.what = task::step::kind::wait,
                    .wait_ms = pause_ms_ + seen_.step_count() / 2,
                    .note = std::move(note),
                    .progress = progress};
}

std::string task_follower::background_hint() const {
  if (id_ == 0 || has_ended()) return {};
  return background_task_hint(seen_.what().empty() || seen_.step_count() == 0
                                  ? "the task"
                                  : "the " + printable(seen_.what()),
                              id_);
}

// ---------------------------------------------------------------- workflow_procedure

task::step workflow_procedure::start(task_clock now) {
  return follower_.start(inv_.spec->build(inv_, {now.wall_ms, op_.client, op_.seq, timeout_ms_}),
                         now);
}

task::step workflow_procedure::on_reply(const reply& r, task_clock now, std::size_t /*which*/) {
  if (follower_.has_ended()) return on_result(result_of(r));
  if (auto next = follower_.on_reply(r, now)) return std::move(*next);
  return follower_.end().ok() ? on_success(now) : finish_with(follower_.end());
}

task::step workflow_procedure::on_timer(task_clock /*now*/) { return follower_.on_timer(); }

task::step workflow_procedure::on_result(command_result got) {
  if (got.ok()) return finish_with_answer(*got.answer);
  got.failure.message.insert(0, "the task is done, but its result could not be read: ");
  return finish_with(std::move(got));
}

task::step workflow_procedure::finish_with_answer(pb::Answer answer) const {
  auto out = follower_.end();
  out.answer = std::make_shared<const pb::Answer>(std::move(answer));
  return finish_with(std::move(out));
}

}  // namespace blixard::cli
