// A job may be gone before anybody asks for it, so its end is taken from the events:
//
//   wait job   vm show, until it has ended or is gone ─► event list ─► its output and exit code
//   wait vm    ... no such VM ─► event list ─► what became of it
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
constexpr std::uint32_t job_look_ms = 5'000;
/// For so long no node may answer.
constexpr std::uint32_t job_timeout_ms = 60'000;
/// Refused commands, and notes of missing events, may stand behind the one that counts.
constexpr std::uint32_t job_events = 100;

bool may_look_for_job_again(const command_result& r) {
  const auto code = r.failure.code;
  return is_passing(r) || code == errc::no_leader || code == errc::not_leader ||
         code == errc::leadership_lost;
}

/// Null: the last VM of that name was no job.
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
      : inv_(plan.inv), missing_(std::move(missing)), has_ended_(missing_.has_value()) {}

  task::step start(task_clock /*now*/) override { return ask(); }
  task::step on_timer(task_clock /*now*/) override { return ask(); }

  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    auto got = result_of(r);
    if (!is_wait_vm() && may_look_for_job_again(got) && timeout_ && !timeout_->passed(now))
      return pause();
    timeout_ = deadline{now, job_timeout_ms};
    if (has_ended_) return finish_with(outcome(std::move(got)));
    if (got.failure.code == errc::not_found) {
      missing_ = std::move(got);
      has_ended_ = true;
      return ask();
    }
    if (!got.ok()) return finish_with(std::move(got));
    const auto& vm = got.answer->vm();
    if (!vm.has_lifetime())
      return finish_with(make_error(
          errc::invalid_state, "VM " + shown_name(vm.spec()) + " has neither --ttl nor --on-exit",
          "`" + about("wait vm") + " --for stopped` waits until it has stopped"));
    // Of one that is being deleted the name and the room are free only when it is gone.
    has_ended_ = vm.lifetime().has_end() && vm.desired() != pb::DESIRED_DELETED;
    return has_ended_ ? ask() : pause();
  }

 private:
  [[nodiscard]] bool is_wait_vm() const { return inv_.spec->act == action::wait_vm; }
  [[nodiscard]] std::string about(std::string_view command) const {
    return command_about(command, build::tenant_of(inv_), inv_.arg(0));
  }

  task::step pause() {
    pause_ms_ = std::min(pause_ms_ + first_pause_ms, longest_pause_ms);
    return {.what = task::step::kind::wait, .wait_ms = pause_ms_};
  }

  [[nodiscard]] task::step ask() const {
    request_context c;
    c.timeout_ms = job_look_ms;
    if (!has_ended_) return send_one(build::vm_show(inv_, c));
    pb::Query query;
    auto& wanted = *query.mutable_event_list();
    wanted.set_noun("vm");
    wanted.set_tenant(build::tenant_of(inv_));
    wanted.set_name(inv_.args[0]);
    wanted.set_limit(job_events);
    wanted.add_kinds("vm.job_ended");
    // The end of an earlier VM of that name is not this one's.
    if (missing_)
      for (const char* kind : {"vm.create", "vm.undelete"}) wanted.add_kinds(kind);
    return send_one(build::make_request(frame_kind::query, query, c));
  }

  [[nodiscard]] command_result outcome(command_result events) {
    const auto* end = events.ok() ? last_job_end(events.answer->events()) : nullptr;
    if (end != nullptr) return is_wait_vm() ? has_gone(*end) : as_command(*end, events);
    if (!events.ok() && !is_wait_vm()) return events;
    if (missing_) return std::move(*missing_);
    return result_of(make_error(errc::not_found, "the event of its end is not kept any more",
                                "`" + about("vm show") + "` says how it ended"));
  }

  /// What has gone has stopped, too.
  [[nodiscard]] command_result has_gone(const pb::Event& end) {
    auto out = std::move(*missing_);
    out.failure = inv_.value("--for") == "stopped"
                      ? error{errc::ok, {}, {}, 0}
                      : make_error(errc::not_found, end.text() + "; it is deleted",
                                   "`" + about("wait job") + "` prints its last output");
    return out;
  }

  /// As `vm exec` answers.
  [[nodiscard]] command_result as_command(const pb::Event& end, command_result events) const {
    const auto code = job_exit_code(end.why());
    if (!code)
      return result_of(make_error(errc::invalid_state, end.text(),
                                  "`event list --vm " + end.name() + "` shows its last output"));
    auto answer = std::make_shared<pb::Answer>();
    auto& output = *answer->mutable_guest_output();
    output.set_ended(true);
    output.set_exit_code(*code);
    for (const auto& line : end.why().names()) output.mutable_out()->append(line).append("\n");
    events.answer = std::move(answer);
    return events;
  }

  const invocation inv_;
  std::optional<command_result> missing_;  // the answer that there is no such VM
  bool has_ended_;                         // the events are asked
  std::optional<deadline> timeout_;        // nothing: no node has answered yet
  std::uint32_t pause_ms_ = 0;
};

}  // namespace

build::checked build::fill_job(const invocation& i, pb::VmSpec& spec, spec_of what) {
  if (const auto word = i.value("--on-exit"))
    spec.set_on_exit(word == "delete" ? pb::ON_EXIT_DELETE : pb::ON_EXIT_KEEP);
  const bool says_restart = i.has("--restart") || i.has("--restarts") || i.has("--backoff");
  if (what == spec_of::new_vm && goes_on_exit(spec) && !says_restart)
    spec.mutable_restart()->set_when(pb::RESTART_NEVER);
  const auto text = i.value("--ttl");
  if (!text || text == "never") return {};
  const auto ms = parse_duration_ms(*text);
  if (!ms) return at_flag("--ttl", ms.error());
  // To some programs that is "at once", to others "never".
  if (*ms == 0) return refuse("--ttl must be more than 0", "such as --ttl 10m, or --ttl never");
  spec.set_ttl_seconds(static_cast<std::uint32_t>((*ms + 999) / 1000));
  return {};
}

std::string job_text(const pb::Vm& vm) {
  if (!vm.has_lifetime() || vm.desired() == pb::DESIRED_DELETED) return {};
  const auto& lifetime = vm.lifetime();
  std::string out = lifetime.since_index() == 0 ? "" : "at " + format_utc(lifetime.ends_ms());
  if (goes_on_exit(vm.spec())) out += out.empty() ? "when it has ended" : " or when it has ended";
  return out + (lifetime.to_trash() ? ", into the trash" : ", for good");
}

std::string job_cell(const pb::Vm& vm) {
  if (!vm.has_lifetime()) return {};
  if (vm.lifetime().since_index() == 0) return "on exit";
  auto time = format_utc(vm.lifetime().ends_ms());  // "2026-12-22 14:12:11Z"
  if (time.size() == 20) time = time.substr(5, 11) + "Z";
  return goes_on_exit(vm.spec()) ? "on exit, " + time : time;
}

json job_json(const pb::Vm& vm) {
  if (!vm.has_lifetime()) return nullptr;
  const auto& lifetime = vm.lifetime();
  const auto code = job_exit_code(lifetime.end());
  return {{"ttl_seconds", vm.spec().ttl_seconds()},
          {"expires_ms", lifetime.ends_ms()},
          {"on_exit", goes_on_exit(vm.spec()) ? "delete" : "keep"},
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
