// See plan_runner.hpp.
#include "runtime/cli/commands/stacks/plan_runner.hpp"

#include <algorithm>

#include "messages/domain/vm_health.hpp"
#include "messages/domain/vm_pending.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/node_job.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

constexpr std::uint32_t step_timeout_ms = 30'000;
constexpr std::uint32_t default_patience_ms = 15 * 60'000;

/// Returns true if the command was certainly not applied, and may be later.
bool may_send_again(errc code) {
  return code == errc::overloaded || code == errc::no_leader || code == errc::not_leader ||
         code == errc::unavailable;
}

/// Returns what the step still waits for, or an empty string if the VM has reached its goal.
tl::expected<std::string, error> missing_for(const plan_step& step, const pb::Vm& vm) {
  const bool has_disk = std::ranges::count(vm.disks(), step.disk, &pb::Disk::name) != 0;
  const auto because = [](const std::string& why) { return why.empty() ? why : ": " + why; };
  switch (step.goal) {
    case vm_goal::none:
      return "";
    case vm_goal::deleted:
      return vm.desired() == pb::DESIRED_DELETED ? "to be deleted" : "";
    case vm_goal::stopped:
      return vm.phase() == pb::PHASE_STOPPED ? "" : "to stop";
    case vm_goal::updated:
      return is_being_applied(vm) ? "to get its changes" : "";
    case vm_goal::has_disk:
      return has_disk ? "" : "to get disk " + step.disk + because(vm.disks_reason());
    case vm_goal::lacks_disk:
      return has_disk ? "to release disk " + step.disk + because(vm.disks_reason()) : "";
    case vm_goal::running:
      break;
  }
  const bool has_finished = vm.why().code() == pb::Why::FINISHED || vm.lifetime().has_end();
  if (is_running_healthy(vm) || (has_finished && vm.desired() != pb::DESIRED_RUNNING)) return "";
  if (vm.has_suspension() && vm.desired() == pb::DESIRED_RUNNING) return "to resume";
  const auto why = because(vm.reason().empty() ? vm.health_reason() : vm.reason());
  const auto hint =
      "`" + command_about("vm show", step.about.tenant, step.about.name) + "` shows details";
  if (vm.health() == pb::HEALTH_UNWELL)
    return build::refuse("it is unhealthy" + why, hint, errc::invalid_state);
  if (vm.phase() == pb::PHASE_FAILED || vm.desired() != pb::DESIRED_RUNNING)
    return build::refuse("it is " + phase_name(vm.phase()) + why, hint, errc::invalid_state);
  return (vm.phase() == pb::PHASE_RUNNING ? "to be healthy" : "to run") + why;
}

}  // namespace

plan_runner::plan_runner(const stack_plan& plan, pb::Plan& summary, failed_steps& failed,
                         std::optional<std::uint32_t> patience_ms)
    : plan_(plan),
      summary_(summary),
      failed_(failed),
      patience_ms_(patience_ms),
      next_stage_(plan.stages.begin()) {
  for (const auto& [stage, steps] : plan.stages) total_ += steps.size();
  for (auto& change : *summary.mutable_changes())
    changes_[{change.object().kind(), change.object().tenant(), change.object().name()}] = &change;
}

task::step plan_runner::start(task_clock now) {
  progress_ms_ = now.mono_ms;
  return proceed(now);
}

std::string plan_runner::background_hint() const {
  return "the stack may be partly applied; run the same command again to finish";
}

void plan_runner::send(const plan_step& step, task_clock now, task::step& out) {
  pb::Query query;
  query.mutable_vm_show()->set_tenant(step.about.tenant);
  query.mutable_vm_show()->set_name(step.about.name);
  out.send.push_back(step.send ? build::with_conditions(*step.send, {}, now.wall_ms)
                               : build::make_request(frame_kind::query, query, {}));
  out.send.back().timeout_ms = step_timeout_ms;
  in_flight_[requests_++] = &step;
}

/// Returns null if no step can begin now.
const plan_step* plan_runner::next_step(bool is_idle, std::uint64_t now_ms) {
  for (;;) {
    if (ready_.empty() && is_idle && next_stage_ != plan_.stages.end()) {
      phase_ = next_stage_->first.phase;
      progress_ms_ = now_ms;
      for (const auto& step : (next_stage_++)->second) ready_.push_back(&step);
      continue;
    }
    if (ready_.empty() || (ready_.front()->command && !is_idle)) return nullptr;
    const auto* step = ready_.front();
    ready_.pop_front();
    if (!has_given_up_ && !failed_.blocks(*step, phase_)) return step;
    leave_out(*step, pb::Plan::Change::SKIPPED);
  }
}

task::step plan_runner::finish() {
  if (!failure_) return finish_with(command_result{});
  if (summary_.failures_size() > 1)
    failure_->message += " (and " + std::to_string(summary_.failures_size() - 1) + " more)";
  failure_->hint += (failure_->hint.empty() ? "" : "; ") + std::to_string(done_) + " of " +
                    std::to_string(total_) +
                    " steps are done, and the same command continues from there";
  return finish_with(*failure_);
}

task::step plan_runner::proceed(task_clock now) {
  task::step out{.what = task::step::kind::send};
  const auto active = [&] { return in_flight_.size() + to_repeat_.size(); };
  while (active() < parallel_max) {
    const auto* next = next_step(active() == 0, now.mono_ms);
    if (next == nullptr) break;
    const auto& step = *next;
    if (step.command) {
      command_.emplace(running_command{&step, task{*step.command, {}, step_timeout_ms}, requests_});
      return forward(command_->work.start(now), now);
    }
    if (step.only_if_pending && !pending_.contains(step.about))
      ++done_;
    else
      send(step, now, out);
  }
  if (active() == 0) return finish();
  if (in_flight_.empty() && !std::exchange(is_pausing_, true))
    out.wait_ms = static_cast<std::uint32_t>(
        std::clamp<std::uint64_t>((now.mono_ms - progress_ms_) / 8, 20, 500));
  out.progress = std::to_string(done_) + " of " + std::to_string(total_) + " steps" +
                 (to_repeat_.empty() ? "" : "; waiting for " + waits_for_);
  return out;
}

task::step plan_runner::forward(task::step inner, task_clock now) {
  if (inner.what == task::step::kind::finish) {
    const auto& step = *command_->step;
    command_.reset();
    for (const auto* texts : {&inner.result->notes, &inner.result->warnings})
      for (const auto& text : *texts) add_plan_warning(summary_, step.about, text);
    inner.result->ok() ? on_result(step, *inner.result, now) : fail(step, inner.result->failure);
    return proceed(now);
  }
  for (auto& r : inner.send)
    r = build::with_conditions(std::move(r), command_->step->command->conditions);
  requests_ += inner.send.size();
  inner.note.clear();  // they come with its result
  return inner;
}

task::step plan_runner::on_reply(const reply& r, task_clock now, std::size_t which) {
  if (command_ && which >= command_->first_request)
    return forward(command_->work.on_reply(r, now, which - command_->first_request), now);
  if (const auto sent = in_flight_.extract(which)) on_result(*sent.mapped(), result_of(r), now);
  return command_ ? task::step{.what = task::step::kind::send} : proceed(now);
}

task::step plan_runner::on_timer(task_clock now) {
  if (command_) return forward(command_->work.on_timer(now), now);
  is_pausing_ = false;
  ready_.insert(ready_.begin(), to_repeat_.begin(), to_repeat_.end());
  to_repeat_.clear();
  return proceed(now);
}

void plan_runner::on_result(const plan_step& step, const command_result& r, task_clock now) {
  const bool waits = step.goal != vm_goal::none;
  // A job may delete itself as soon as it has run.
  const bool is_gone = r.failure.code == errc::not_found && waits && step.goal != vm_goal::has_disk;
  tl::expected<std::string, error> missing = "";
  if (r.ok() && waits)
    missing = missing_for(step, r.answer->vm());
  else if (may_send_again(r.failure.code) || (waits && is_transient_failure(r)))
    missing = "and the cluster: " + r.failure.message;
  else if (!r.ok() && !is_gone)
    missing = tl::unexpected(r.failure);
  if (!missing) {
    if (r.answer && r.answer->has_other_revision())
      missing.error() = make_error(errc::conflict, "it has changed since the plan was made");
    return fail(step, missing.error());
  }
  if (missing->empty()) {
    if (r.ok() && step.goal == vm_goal::updated && has_pending_changes(r.answer->vm()))
      pending_.insert(step.about);
    progress_ms_ = now.mono_ms;
    ++done_;
    return;
  }
  waits_for_ = printable(step.about.label() + " " + *missing);
  const auto patience_ms = patience_ms_.value_or(
      default_patience_ms + (r.answer ? shutdown_allowance_ms(r.answer->vm()) : 0));
  if (now.mono_ms - progress_ms_ < patience_ms) return to_repeat_.push_back(&step);
  has_given_up_ = has_given_up_ || !r.ok();
  record_failure(step, make_error(errc::timeout,
                                  "gave up after " + format_duration_ms(patience_ms) +
                                      " of waiting for " + waits_for_,
                                  "--timeout waits longer"));
}

void plan_runner::leave_out(const plan_step& step, pb::Plan::Change::Outcome how) {
  // A step that waits for a disk is about the disk's VM.
  const bool is_of_disk = step.goal == vm_goal::has_disk || step.goal == vm_goal::lacks_disk;
  const auto id =
      is_of_disk ? object_id{pb::ObjectRef::DISK, step.about.tenant, step.disk} : step.about;
  failed_.add(id);
  if (const auto change = changes_.find(id);
      change != changes_.end() && change->second->outcome() == pb::Plan::Change::NOT_TRIED)
    change->second->set_outcome(how);
}

void plan_runner::fail(const plan_step& step, error why) {
  why.message = printable(step.about.label()) + ": " + why.message;
  record_failure(step, std::move(why));
}

void plan_runner::record_failure(const plan_step& step, error why) {
  leave_out(step, pb::Plan::Change::FAILED);
  if (summary_.failures_size() < failures_max) summary_.add_failures(why.message);
  // If a command's outcome is unknown, so is what depends on it.
  has_given_up_ = has_given_up_ || summary_.failures_size() == failures_max ||
                  (step.send && outcome_of(why.code) == outcome::info);
  if (!failure_) failure_ = std::move(why);
}

}  // namespace blixard::cli
