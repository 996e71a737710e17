// Waits for a job to end. The job may be deleted before the client sees it end, so the result is
// read from the cluster's events:
//
//   `wait job`: poll `vm show` until the job ends ─► event list ─► output and exit code
//   `wait vm`:  the VM is not found ─► event list ─► report how the job ended
#include "runtime/cli/commands/vm/vm_job.hpp"

#include <algorithm>
#include <cstdint>
#include <optional>
#include <utility>

#include "messages/domain/vm_job.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/vm/vm.hpp"
#include "runtime/cli/core/node_job.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

constexpr std::uint32_t first_pause_ms = 25;
constexpr std::uint32_t longest_pause_ms = 500;
constexpr std::uint32_t job_poll_timeout_ms = 5'000;
/// How long to keep polling while no node replies.
constexpr std::uint32_t job_retry_window_ms = 60'000;
/// Fetch this many events, because rejected commands and notices of dropped events may follow the
/// job's last event.
constexpr std::uint32_t job_events_max = 100;

bool can_retry_job_poll(const command_result& r) {
  const auto code = r.failure.code;
  return is_transient_failure(r) || code == errc::no_leader || code == errc::not_leader ||
         code == errc::leadership_lost;
}

/// Returns the event that reports the job's end, or null if the last VM with this name was not a
/// job.
const pb::Event* last_job_end(const pb::EventItems& events) {
  const auto& all = events.items();
  const auto last = std::find_if(all.rbegin(), all.rend(), [](const pb::Event& e) {
    return e.error() == 0 && e.why().code() != pb::Why::MORE_EVENTS;
  });
  return last != all.rend() && last->why().code() == pb::Why::JOB_ENDED ? &*last : nullptr;
}

class job_wait final : public procedure {
 public:
  job_wait(const procedure_plan& plan, std::optional<command_result> missing)
      : inv_(plan.inv), not_found_(std::move(missing)), has_ended_(not_found_.has_value()) {}

  task::step start(task_clock /*now*/) override { return send_query(); }
  task::step on_timer(task_clock /*now*/) override { return send_query(); }

  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    auto got = result_of(r);
    if (!is_wait_vm() && can_retry_job_poll(got) && retry_deadline_ &&
        !retry_deadline_->passed(now))
      return pause();
    retry_deadline_ = deadline{now, job_retry_window_ms};
    if (has_ended_) return finish_with(outcome(std::move(got)));
    if (got.failure.code == errc::not_found) {
      not_found_ = std::move(got);
      has_ended_ = true;
      return send_query();
    }
    if (!got.ok()) return finish_with(std::move(got));
    const auto& vm = got.answer->vm();
    if (!vm.has_lifetime())
      return finish_with(make_error(
          errc::invalid_state, "VM " + shown_name(vm.spec()) + " has neither --ttl nor --on-exit",
          "`" + command_for_vm("wait vm") + " --for stopped` waits until the VM has stopped"));
    // If the VM is being deleted, keep waiting: its name and capacity are released only when the
    // deletion is complete.
    has_ended_ = vm.lifetime().has_end() && vm.desired() != pb::DESIRED_DELETED;
    return has_ended_ ? send_query() : pause();
  }

 private:
  [[nodiscard]] bool is_wait_vm() const { return inv_.spec->act == action::wait_vm; }
  [[nodiscard]] std::string command_for_vm(std::string_view command) const {
    return command_about(command, build::tenant_of(inv_), inv_.arg(0));
  }

  task::step pause() {
    pause_ms_ = std::min(pause_ms_ + first_pause_ms, longest_pause_ms);
    return {.what = task::step::kind::wait, .wait_ms = pause_ms_};
  }

  [[nodiscard]] task::step send_query() const {
    request_context c;
    c.timeout_ms = job_poll_timeout_ms;
    if (!has_ended_) return send_one(build::vm_show(inv_, c));
    pb::Query query;
    auto& wanted = *query.mutable_event_list();
    wanted.set_noun("vm");
    wanted.set_tenant(build::tenant_of(inv_));
    wanted.set_name(inv_.args[0]);
    wanted.set_limit(job_events_max);
    wanted.add_kinds("vm.job_ended");
    // Also fetch creations, so that the end of an earlier VM with this name is not reported.
    if (not_found_)
      for (const char* kind : {"vm.create", "vm.undelete"}) wanted.add_kinds(kind);
    return send_one(build::make_request(frame_kind::query, query, c));
  }

  [[nodiscard]] command_result outcome(command_result events) {
    const auto* end = events.ok() ? last_job_end(events.answer->events()) : nullptr;
    if (end != nullptr) return is_wait_vm() ? deleted_result(*end) : as_exec_result(*end, events);
    if (!events.ok() && !is_wait_vm()) return events;
    if (not_found_) return std::move(*not_found_);
    return result_of(make_error(errc::not_found,
                                "the event that recorded the job's end has been discarded",
                                "`" + command_for_vm("vm show") + "` shows how the job ended"));
  }

  /// Returns the result of `wait vm` for a deleted job. A deleted job satisfies `--for stopped`.
  [[nodiscard]] command_result deleted_result(const pb::Event& end) {
    auto out = std::move(*not_found_);
    out.failure =
        inv_.value("--for") == "stopped"
            ? error{errc::ok, {}, {}, 0}
            : make_error(errc::not_found, end.text() + "; the VM has been deleted",
                         "`" + command_for_vm("wait job") + "` prints the job's last output");
    return out;
  }

  /// Converts the job's end event into a result of the same form as that of `vm exec`.
  [[nodiscard]] command_result as_exec_result(const pb::Event& end, command_result events) const {
    const auto code = job_exit_code(end.why());
    if (!code)
      return result_of(
          make_error(errc::invalid_state, end.text(),
                     "`event list --vm " + end.name() + "` shows the job's last output"));
    auto answer = std::make_shared<pb::Answer>();
    auto& output = *answer->mutable_guest_output();
    output.set_ended(true);
    output.set_exit_code(*code);
    for (const auto& line : end.why().names()) output.mutable_out()->append(line).append("\n");
    events.answer = std::move(answer);
    return events;
  }

  const invocation inv_;
  std::optional<command_result> not_found_;  // the "not found" reply, if the VM is deleted
  bool has_ended_;                           // if true, query the events instead of the VM
  std::optional<deadline> retry_deadline_;   // unset until a node first replies
  std::uint32_t pause_ms_ = 0;
};

}  // namespace

std::string job_text(const pb::Vm& vm) {
  if (!vm.has_lifetime() || vm.desired() == pb::DESIRED_DELETED) return {};
  const auto& lifetime = vm.lifetime();
  std::string out = lifetime.since_index() == 0 ? "" : "at " + format_utc(lifetime.ends_ms());
  if (is_deleted_on_exit(vm.spec())) out += out.empty() ? "on exit" : " or on exit";
  return out + (lifetime.to_trash() ? ", to the trash" : ", permanently");
}

std::string job_cell(const pb::Vm& vm) {
  if (!vm.has_lifetime()) return {};
  if (vm.lifetime().since_index() == 0) return "on exit";
  auto time = format_utc(vm.lifetime().ends_ms());  // "2026-12-22 14:12:11Z"
  if (time.size() == 20) time = time.substr(5, 11) + "Z";
  return is_deleted_on_exit(vm.spec()) ? "on exit, " + time : time;
}

json job_json(const pb::Vm& vm) {
  if (!vm.has_lifetime()) return nullptr;
  const auto& lifetime = vm.lifetime();
  const auto code = job_exit_code(lifetime.end());
  return {{"ttl_seconds", vm.spec().ttl_seconds()},
          {"expires_ms", lifetime.ends_ms()},
          {"on_exit", is_deleted_on_exit(vm.spec()) ? "delete" : "keep"},
          {"to_trash", lifetime.to_trash()},
          {"ended", lifetime.has_end()},
          {"exit_code", code ? json(*code) : json(nullptr)}};
}

std::unique_ptr<procedure> make_job_wait(const procedure_plan& plan) {
  return within_time_limit(plan, std::make_unique<job_wait>(plan, std::nullopt));
}

std::unique_ptr<procedure> make_job_search(const procedure_plan& plan, command_result missing) {
  return std::make_unique<job_wait>(plan, std::move(missing));
}

}  // namespace blixard::cli
