#include "runtime/cli/core/task.hpp"

#include <algorithm>

#include "messages/domain/vm_health.hpp"
#include "messages/limits.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/build.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/confirmation.hpp"
#include "runtime/cli/core/list_parts.hpp"
#include "runtime/cli/core/node_names.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/quantities.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/cli/core/suspension.hpp"

namespace blixard::cli {
namespace {

// `wait vm` pauses for a fraction of the time that it has waited, within these limits.
constexpr std::uint32_t wait_poll_min_ms = 10;
constexpr std::uint32_t wait_poll_max_ms = 100;
constexpr std::uint32_t waited_per_pause = 32;
constexpr std::uint32_t settle_poll_ms = 30;   // for `vm pause`, `vm suspend` and `vm resume`
constexpr std::uint32_t follow_poll_ms = 300;  // for `vm logs --follow`
constexpr std::uint32_t default_wait_ms = 60'000;
constexpr std::uint32_t task_poll_timeout_ms = 5'000;  // timeout of a single poll

/// Returns true if a poll that failed with `code` can simply be repeated.
bool may_poll_again(errc code) {
  return code == errc::no_leader || code == errc::not_leader || code == errc::unavailable ||
         code == errc::overloaded || code == errc::leadership_lost ||
         code == errc::connection_lost || code == errc::timeout;
}

/// Rejects an oversized request, for which a node would return an error or close the connection.
tl::expected<void, error> check_size(const request& r) {
  const auto max_bytes =
      build::appends_to_log(r) ? limits::command_max_bytes : limits::frame_max_bytes;
  if (r.body.size() <= max_bytes) return {};
  return tl::unexpected(
      make_error(errc::too_large, "the command has " + std::to_string(r.body.size()) + " bytes",
                 "a command can have at most " + std::to_string(max_bytes) + " bytes in total"));
}

/// Returns the phase that a user waits for after this command, or an empty string if the command
/// does not wait.
std::string_view settled_phase(const invocation& inv) {
  const auto& wait = inv.spec->declares.wait;
  return wait.work == long_work::waits ? wait.phase : "";
}

/// Returns true if the VM has exited and will not restart without a command.
bool has_ended(const command_result& r) {
  if (!r.ok() || !r.answer || !r.answer->has_vm()) return false;
  const auto& vm = r.answer->vm();
  if (vm.phase() == pb::PHASE_FAILED) return vm.spec().restart().when() == pb::RESTART_NEVER;
  return vm.phase() == pb::PHASE_STOPPED && vm.desired() == pb::DESIRED_STOPPED &&
         vm.why().code() == pb::Why::FINISHED;
}

std::string vm_show_hint(const invocation& inv) {
  return "`" + command_about("vm show", inv.value("--tenant").value_or(""), inv.arg(0)) +
         "` shows details";
}

tl::expected<std::uint32_t, error> duration_flag(const invocation& i, std::string_view flag,
                                                 std::uint32_t absent) {
  const auto text = i.value(flag);
  if (!text) return absent;
  const auto ms = parse_duration_ms(*text);
  if (!ms || *ms == 0)
    return tl::unexpected(make_error(errc::invalid_argument,
                                     std::string(flag) + ": \"" + *text + "\" is not a duration",
                                     "such as 2 or 0.5 for seconds, or 1m30s"));
  return static_cast<std::uint32_t>(std::min<std::uint64_t>(*ms, UINT32_MAX));
}

}  // namespace

task::task(invocation inv, operation_id op, std::uint32_t timeout_ms, caller who)
    : typed_command_(std::move(inv)),
      shown_command_(typed_command_),
      act_(typed_command_.spec->act),
      op_(std::move(op)),
      caller_(who) {
  if (who == caller::program) typed_command_.is_confirmed = true;
  // These commands wait for a person, and --wait asks for the same.
  if (const auto& wait = typed_command_.spec->declares.wait;
      typed_command_.has("--wait") && !wait.states.empty() && wait.follow == nullptr)
    caller_ = caller::person;
  const auto store_flag = [this](auto&& value, std::uint32_t& to) {
    if (value)
      to = *value;
    else
      flag_error_ = value.error();
  };
  const bool waits = act_ == action::wait_vm;
  store_flag(duration_flag(typed_command_, "--timeout",
                           waits ? std::max(timeout_ms, default_wait_ms) : timeout_ms),
             timeout_ms_);
  if (act_ == action::follow)
    endless_ = typed_command_.has("--follow") || follows_events(typed_command_);
  if (act_ != action::watch) {
    select_procedure(typed_command_);
    return;
  }
  endless_ = true;
  std::uint32_t pause_ms = 0;
  store_flag(duration_flag(typed_command_, "-n", 2000), pause_ms);
  auto inner = parse_command(typed_command_.args);
  if (!inner)
    flag_error_ = inner.error();
  else if (inner->spec->build == nullptr || inner->spec->act == action::wait_vm ||
           inner->has("--follow") || follows_events(*inner))
    flag_error_ =
        make_error(errc::invalid_argument, inner->spec->name() + " cannot be watched",
                   inner->has("--follow") ? "--follow already runs continuously; omit watch" : "");
  if (flag_error_) return;
  shown_command_ = std::move(*inner);
  if (!shown_command_.has("-o") && typed_command_.has("-o"))
    shown_command_.flags["-o"] = typed_command_.flags["-o"];
  shown_command_.nodes = typed_command_.nodes;
  shown_command_.is_confirmed = typed_command_.is_confirmed;
  if (const auto ok = resolve_node_names(shown_command_.names(), shown_command_); !ok)
    flag_error_ = ok.error();
  const auto run_timeout_ms =
      typed_command_.has("--timeout") ? timeout_ms_ : std::min(timeout_ms_, task_poll_timeout_ms);
  procedure_ =
      make_watch({.inv = shown_command_, .timeout_ms = run_timeout_ms, .who = caller_}, pause_ms);
}

task::~task() = default;
task::task(task&&) noexcept = default;
task& task::operator=(task&&) noexcept = default;

void task::select_procedure(const invocation& inv) {
  if (act_ == action::several)
    if (const auto ok = targets_several_vms(inv); !ok) flag_error_ = ok.error();
  if (!flag_error_)
    procedure_ = make_procedure({.inv = inv, .timeout_ms = timeout_ms_, .who = caller_, .op = op_});
  // A batch asks once it has the names.
  if (op_.client.empty() && needs_confirmation(inv) && !is_vm_batch(inv))
    confirmation_ = make_confirmation({.inv = inv, .timeout_ms = timeout_ms_});
  if (op_.client.empty() || !procedure_) return;
  const auto built = inv.spec->build(inv, {});
  if (built && built->kind == frame_kind::admin) procedure_.reset();  // ask() rejects the command
  if (is_vm_batch(inv))
    flag_error_ = make_error(errc::unsupported,
                             inv.spec->name() + " for several VMs does not accept client and seq",
                             "send a separate command with its own seq for each VM");
}

task::step task::start(task_clock now) {
  deadline_ms_ = now.mono_ms + timeout_ms_;
  if (flag_error_) return finish(result_of(*flag_error_));
  if (act_ == action::help) {
    auto text = help_text(typed_command_.args);
    return finish(text ? result_of_text(std::move(*text)) : result_of(text.error()));
  }
  if (act_ == action::selftest)  // shell::run_task() runs it instead
    return finish(result_of(make_error(errc::unsupported, "this client cannot run a self-test")));
  auto first = confirmation_ ? confirming(confirmation_->start(now), now) : begin(now);
  if (first.what == step::kind::finish) return first;
  for (const auto& warning : unit_warnings(shown_command_))
    first.note += (first.note.empty() ? "" : "; ") + warning;
  if (typed_command_.is_level_checked || !required_level(typed_command_))
    return with_waiting(std::move(first), now);
  auto check = send_one(build::local_status(timeout_ms_));
  check.note = std::exchange(first.note, {});
  held_ = std::move(first);
  sent_ = sent_before_procedure_ = 1;
  return check;
}

task::step task::begin(task_clock now) {
  return procedure_ ? with_notes(procedure_->start(now)) : ask(now);
}

task::step task::confirming(step next, task_clock now) {
  if (next.what != step::kind::finish || !next.result->ok()) return next;
  confirmation_.reset();
  sent_before_procedure_ = sent_;
  deadline_ms_ = now.mono_ms + timeout_ms_;  // the wait for the answer does not count
  return begin(now);
}

task::step task::on_level(command_result status, task_clock now) {
  if (!status.ok()) return finish(std::move(status));
  const bool is_too_low = status.answer->status().level() < required_level(typed_command_);
  if (is_too_low && sent_ == 1) {  // a witness does not know the level, but forwards a query
    pb::Query query;
    query.mutable_cluster_status();
    sent_ = sent_before_procedure_ = 2;
    return send_one(build::make_request(frame_kind::query, query, {.timeout_ms = left_ms(now)}));
  }
  if (is_too_low)
    return finish(result_of(make_error(
        errc::unsupported, "some nodes run an earlier release that does not support this command",
        "`cluster status` shows the versions: update those nodes, or remove one that is gone for "
        "good with `cluster remove NODE --no-drain`")));
  auto first = *std::exchange(held_, std::nullopt);
  for (auto& r : first.send)
    if (build::appends_to_log(r)) r.timeout_ms = std::min(r.timeout_ms, left_ms(now));
  return with_waiting(std::move(first), now);
}

task::step task::with_waiting(step next, task_clock now) {
  const auto& wait = typed_command_.spec->declares.wait;
  const bool has_ended = next.what == step::kind::finish;
  if (!has_ended && sent_ == answered_ && typed_command_.has("--no-wait"))
    if (auto hint = background_hint(); !hint.empty()) {
      auto end = finish(result_of_text(hint + "\n"));
      end.note = std::move(next.note);
      end.result->task_id = procedure_->background_task();
      end.result->notes = std::move(notes_);
      return end;
    }
  if (has_ended && next.result->ok() && typed_command_.has("--wait") && wait.follow != nullptr &&
      !std::exchange(is_following_, true))
    if (auto follower = wait.follow({typed_command_, timeout_ms_, caller_}, *next.result)) {
      procedure_ = std::move(follower);
      sent_before_procedure_ = sent_;
      notes_ = std::move(next.result->notes);
      auto note = std::move(next.note);
      next = with_notes(procedure_->start(now));
      next.note = std::move(note);
    }
  sent_ += next.send.size();
  return next;
}

task::step task::with_notes(step next) {
  constexpr std::size_t notes_max = 100;
  if (!next.note.empty() && notes_.size() < notes_max) notes_.push_back(next.note);
  if (next.what != step::kind::finish || !next.result) return next;
  for (const auto& warning : next.result->warnings) std::erase(notes_, warning);
  next.result->notes = std::move(notes_);
  return next;
}

task::step task::ask(task_clock now) {
  request_context c;
  c.now_ms = now.wall_ms;
  c.client = op_.client;
  c.seq = op_.seq;
  c.timeout_ms = act_ == action::wait_vm ? std::min(left_ms(now), task_poll_timeout_ms)
                 : endless_              ? std::min(timeout_ms_, task_poll_timeout_ms)
                                         : left_ms(now);
  auto r =
      applied_ ? build::vm_show(shown_command_, c) : shown_command_.spec->build(shown_command_, c);
  if (!r) return finish(result_of(r.error()));
  if (auto ok = check_size(*r); !ok) return finish(result_of(ok.error()));
  // An admin request does not go through the log, so there is no stored result for a retry.
  // Rejecting the operation ID is safer than running the request twice.
  if (!op_.client.empty() && r->kind == frame_kind::admin)
    return finish(result_of(make_error(
        errc::unsupported,
        typed_command_.spec->name() + " does not accept client and seq: a retry would run it twice",
        "omit both, and check `cluster status` before you retry")));
  step out{.what = step::kind::send};
  out.send.push_back(std::move(*r));
  return out;
}

task::step task::on_reply(const reply& r, task_clock now, std::size_t which) {
  ++answered_;
  if (held_) return on_level(result_of(r), now);
  if (confirmation_) return with_waiting(confirming(confirmation_->on_reply(r, now, 0), now), now);
  if (!procedure_) return with_waiting(on_own_reply(result_of_list(r, shown_command_), now), now);
  which -= std::min(which, sent_before_procedure_);
  return with_waiting(with_notes(procedure_->on_reply(r, now, which)), now);
}

task::step task::on_own_reply(command_result result, task_clock now) {
  switch (act_) {
    case action::wait_vm:
      return on_wait_reply(std::move(result), now);
    case action::follow:
      if (endless_) return on_follow_reply(std::move(result));
      return finish_logs(std::move(result));
    case action::several:
      return on_settling_reply(std::move(result), now);
    case action::request:
      return finish(apply_list_filters(std::move(result), shown_command_));
    case action::console:
    case action::selftest:
    case action::help:
    case action::watch:
    case action::timing:
    case action::source:
    case action::quit:
      return finish(std::move(result));
  }
  return finish(std::move(result));
}

task::step task::on_timer(task_clock now) {
  return with_waiting(procedure_ ? with_notes(procedure_->on_timer(now)) : ask(now), now);
}

task::step task::on_confirmation(bool yes, task_clock now) {
  if (confirmation_)
    return with_waiting(confirming(confirmation_->on_confirmation(yes, now), now), now);
  return with_waiting(procedure_ ? with_notes(procedure_->on_confirmation(yes, now)) : ask(now),
                      now);
}

std::string task::background_hint() const {
  return procedure_ && !confirmation_ ? procedure_->background_hint() : std::string{};
}

std::vector<request> task::cleanup_requests() {
  return procedure_ && !confirmation_ ? procedure_->cleanup_requests() : std::vector<request>{};
}

task::step task::on_wait_reply(command_result r, task_clock now) {
  const auto wanted = typed_command_.value("--for").value_or("running");
  const auto phase = phase_of(r);
  // A VM with a health check counts as running only when it is healthy.
  const bool is_unhealthy =
      phase == "running" && wanted == phase && !is_running_healthy(r.answer->vm());
  if (!phase.empty() && phase == wanted && !is_unhealthy) {
    r.failure = {errc::ok, {}, {}, 0};
    return finish(std::move(r));
  }
  if (r.failure.code == errc::not_found) {
    procedure_ = make_job_search({.inv = shown_command_}, std::move(r));
    return procedure_->start(now);
  }
  if (!r.ok() && !may_poll_again(r.failure.code)) return finish(std::move(r));
  if (has_ended(r) && wanted != "deleted")
    return finish(result_of(make_error(
        errc::invalid_state, typed_command_.args[0] + " is " + phase + ": " + reason_of(r),
        vm_show_hint(shown_command_))));
  if (const auto longer_ms =
          default_wait_ms + (r.answer ? shutdown_allowance_ms(r.answer->vm()) : 0);
      longer_ms > timeout_ms_ && !typed_command_.has("--timeout"))
    deadline_ms_ += longer_ms - std::exchange(timeout_ms_, longer_ms);
  // The final poll may time out. The error then reports what the previous poll saw.
  if (!phase.empty()) {
    last_phase_ = phase;
    last_reason_ = is_unhealthy ? r.answer->vm().health_reason() : reason_of(r);
    last_fix_ = r.answer && r.answer->has_vm() ? r.answer->vm().fix() : "";
  }
  const auto left = left_ms(now);
  const auto pause_ms =
      std::clamp((timeout_ms_ - left) / waited_per_pause, wait_poll_min_ms, wait_poll_max_ms);
  if (left > 1) return poll_after(std::min(pause_ms, left - 1));
  auto text = typed_command_.args[0] + " is not " + (last_phase_ == wanted ? "healthy" : wanted) +
              " after " + format_duration_ns(std::uint64_t{timeout_ms_} * 1'000'000);
  if (!last_phase_.empty()) text += ", it is " + last_phase_;
  if (!last_reason_.empty()) text += ": " + last_reason_;
  if (last_phase_.empty()) text += ": " + r.failure.message;
  auto hint = last_fix_.empty() ? vm_show_hint(shown_command_) : last_fix_;
  return finish(result_of(make_error(errc::timeout, std::move(text), std::move(hint))));
}

task::step task::on_settling_reply(command_result r, task_clock now) {
  const auto wanted = settled_phase(shown_command_);
  const auto phase = phase_of(r);
  const bool waits = caller_ == caller::person && !typed_command_.has("--no-wait");
  if (!applied_ && (!r.ok() || wanted.empty() || !waits)) return finish(std::move(r));
  if (!applied_) index_ = r.index;
  const auto& vm = r.answer ? r.answer->vm() : pb::Vm::default_instance();
  if (const auto failure = suspension_failure(vm, index_)) return finish(result_of(*failure));
  if (phase == wanted) {
    auto note = lost_memory_note(vm, index_);
    r.index = index_;
    auto end = finish(std::move(r));
    end.note = std::move(note);
    return end;
  }
  // Saving or loading memory can take long, so extend the deadline whenever there is progress.
  if (auto progress = suspension_text(vm);
      progress != last_reason_ && !typed_command_.has("--timeout")) {
    last_reason_ = std::move(progress);
    timeout_ms_ = std::max(timeout_ms_, default_wait_ms);
    deadline_ms_ = now.mono_ms + timeout_ms_;
  }
  const auto& name = shown_command_.args[0];
  const bool ended = phase == "stopped" || phase == "failed" || phase == "deleted";
  const bool was_reverted = wanted == suspended_phase && !phase.empty() && !vm.has_suspension();
  if (applied_ && (ended || was_reverted))
    return finish(result_of(
        make_error(errc::invalid_state, name + " is now " + phase, vm_show_hint(shown_command_))));
  applied_ = true;
  if (!r.ok() && !may_poll_again(r.failure.code)) return finish(std::move(r));
  if (const auto left = left_ms(now); left > 1)
    return poll_after(std::min(settle_poll_ms, left - 1));
  return finish(
      result_of(make_error(errc::timeout,
                           name + " is not " + std::string(wanted) + " after " +
                               format_duration_ns(std::uint64_t{timeout_ms_} * 1'000'000) +
                               (phase.empty() ? "" : ", it is " + phase),
                           vm_show_hint(shown_command_))));
}

task::step task::finish_logs(command_result r) {
  auto end = finish(std::move(r));
  if (is_log_truncated(*end.result, shown_command_))
    end.note = "only the last " + std::to_string(end.result->answer->lines().lines_size()) +
               " lines fit in one answer";
  return end;
}

/// Handles a reply for --follow. Following survives node and connection failures, and reports them
/// in notes.
task::step task::on_follow_reply(command_result r) {
  // After its node fails, a VM is briefly not assigned to any node.
  const bool is_failing_over = r.failure.code == errc::invalid_state && console_node_;
  if (!r.ok() && !is_failing_over && !may_poll_again(r.failure.code)) return finish(std::move(r));
  const bool was_lost = std::exchange(contact_lost_, !r.ok());
  if (!r.ok()) {
    auto next = poll_after(follow_poll_ms);
    if (!was_lost)
      next.note = "lost contact with " + shown_command_.args[0] + " (" + r.failure.message +
                  "); output resumes when a node answers";
    return next;
  }
  auto next = follow_by_cursor(r);
  if (was_lost && next.note.empty())
    next.note = shown_command_.args[0] + " is reachable again through node " + to_string(r.node);
  return next;
}

/// Handles an answer that contains only the lines since the previous one.
task::step task::follow_by_cursor(command_result r) {
  auto next = poll_after(follow_poll_ms);
  const auto& got = r.answer->lines();
  const auto before = std::exchange(console_node_, r.node);
  shown_command_.flags["--after"] = {got.next()};
  if (got.skipped() && before != r.node)
    next.note = shown_command_.args[0] + " moved from node " + to_string(before) + " to node " +
                to_string(r.node) + "; output from the new node follows:";
  else if (got.skipped())
    next.note = "some lines were skipped because the node has already discarded them";
  if (got.lines().empty()) return next;
  auto lines = lines_of(r);
  // After a gap, end the unfinished line so that unrelated output starts on a new line.
  if (got.skipped() && line_unfinished_) lines.insert(lines.begin(), std::string{});
  line_unfinished_ = got.partial();
  next.result = result_of_lines(r, lines);
  return next;
}

task::step task::poll_after(std::uint32_t ms) { return {.what = step::kind::wait, .wait_ms = ms}; }

task::step task::finish(command_result r) {
  return {.what = step::kind::finish, .result = std::move(r)};
}

std::uint32_t task::left_ms(task_clock now) const {
  return now.mono_ms < deadline_ms_ ? static_cast<std::uint32_t>(deadline_ms_ - now.mono_ms) : 1;
}

}  // namespace blixard::cli
