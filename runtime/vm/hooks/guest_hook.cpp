#include "runtime/vm/hooks/guest_hook.hpp"

#include <algorithm>
#include <filesystem>
#include <system_error>
#include <utility>

#include "messages/domain/error_details.hpp"
#include "messages/domain/vm_job.hpp"
#include "messages/guest_limits.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/describe/health.hpp"
#include "runtime/describe/text.hpp"
#include "runtime/guard/shared/console.hpp"
#include "runtime/vm/guest/job_end.hpp"

namespace blixard::vm {
namespace {

tl::unexpected<error> request_error(errc code, std::string why, std::string hint = {}) {
  return tl::unexpected(make_error(code, std::move(why), std::move(hint)));
}

tl::unexpected<error> too_many_requests(std::string why) {
  auto e = make_error(errc::overloaded, std::move(why), "try again when one has finished");
  e.retry_after_ms = 1000;
  return tl::unexpected(std::move(e));
}

tl::unexpected<error> not_yet(error e) {
  e.retry_after_ms = guest_limits::ask_again_ms;
  return tl::unexpected(std::move(e));
}

/// Returns true if it is worth waiting for an agent. For the default guest, scripts/guest puts a
/// marker file next to the kernel if it includes one. Jobs are used right after they are created,
/// so they wait too. For any other guest, failing immediately is more helpful.
bool should_have_agent(const pb::VmSpec& spec, const launch_plan& plan) {
  const auto flag = std::ranges::find(plan.argv, "-kernel");
  if (plan.ready_text.empty() || plan.argv.end() - flag < 2) return is_job(spec);
  std::error_code unknown;
  return std::filesystem::exists(std::filesystem::path{flag[1]}.parent_path() / "agent", unknown);
}

tl::expected<void, error> check_command(const pb::GuestExec& order) {
  if (order.id() == 0 || order.argv().empty() || order.timeout_ms() == 0 ||
      order.timeout_ms() > guest_limits::command_ms)
    return request_error(errc::invalid_argument,
                         "a command needs an id, a program, and a timeout of at most a day");
  std::size_t bytes = order.input().size();
  for (const auto& word : order.argv()) bytes += word.size() + 1;
  if (bytes <= guest_limits::input_bytes) return {};
  return request_error(errc::too_large,
                       "the command and its input exceed " + format_size(guest_limits::input_bytes),
                       "put it into a file: see `help vm copy`");
}

}  // namespace

// ------------------------------------------------------------------ requests

void guest_hook::handle_request(guest_request request) {
  if (request.query.has_guest_exec())
    exec(request.query.guest_exec(), std::move(request.done));
  else
    file(std::move(*request.query.mutable_guest_file()), std::move(request.done));
}

tl::expected<void, error> guest_hook::check_guest() const {
  const auto& name = vm_.files.name;
  if (vm_.lifecycle_state.now() == condition::paused)
    return request_error(errc::invalid_state, vm_label() + " is paused",
                         "`vm resume " + name + "` resumes it");
  const auto now = vm_.lifecycle_state.now();
  const bool is_wanted = !vm_.lifecycle_state.has_desired_state() ||
                         vm_.lifecycle_state.desired().state == want::running;
  if (is_wanted && (now == condition::absent || now == condition::starting))
    return not_yet(make_error(errc::invalid_state, vm_label() + " is not running yet",
                              "`vm show " + name + "` shows why"));
  if (vm_.lifecycle_state.now() != condition::running || vm_.state.frozen)
    return request_error(errc::invalid_state, vm_label() + " is not running",
                         "`vm show " + name + "` shows why");
  if (!vm_.is_qemu())
    return request_error(errc::invalid_state, vm_label() + " is a process: it has no guest",
                         "`vm console " + name + "` sends input to the process");
  return {};
}

tl::expected<void, error> guest_hook::start(const pb::GuestExec& order) {
  if (order.step() != pb::GuestExec::START || std::ranges::find(ids_, order.id()) != ids_.end())
    return request_error(errc::internal,
                         "the node has no result for the command: " + vm_label() +
                             " or the node was restarted, or the result has expired");
  if (auto ok = check_command(order).and_then([this] { return check_guest(); }); !ok) return ok;
  if (order.last() && !is_deleted_on_exit(vm_.wanted->spec()))
    return request_error(errc::invalid_state, "--last requires a VM that is deleted when it exits",
                         "`vm set " + vm_.files.name + " --on-exit delete` enables that");
  if (runs_.size() >= commands_max) {
    const auto done_with = std::ranges::find(runs_, true, &run::is_fetched);
    if (done_with == runs_.end())
      return too_many_requests(vm_label() + " is already running " + std::to_string(commands_max) +
                               " commands");
    runs_.erase(done_with);
  }
  if (ids_.size() >= ids_max) ids_.pop_front();
  ids_.push_back(order.id());
  runs_.push_back({.id = order.id(),
                   .command = {send_to_agent_, order, guest_command::output::kept, vm_.now_ms},
                   .timeout_ms = order.timeout_ms(),
                   .is_last = order.last()});
  runs_.back().command.watch_program(vm_.now_ms);
  return {};
}

void guest_hook::exec(const pb::GuestExec& order, responder done) {
  auto command_run = std::ranges::find(runs_, order.id(), &run::id);
  if (command_run == runs_.end()) {
    if (auto ok = start(order); !ok) return done(tl::unexpected(std::move(ok.error())));
    command_run = std::prev(runs_.end());
  }
  if (order.step() == pb::GuestExec::CANCEL) {
    command_run->command.cancel();
    command_run->is_fetched = command_run->command.end().has_value();
  }
  respond(*command_run);  // complete any earlier poll: its client has disconnected or timed out
  command_run->pending_poll = std::move(done);
  command_run->poll_deadline_ms =
      vm_.now_ms + std::min<std::uint64_t>(order.wait_ms(), wait_max_ms);
  if (command_run->command.end()) respond(*command_run);
}

void guest_hook::file(pb::GuestFile order, responder done) {
  if (order.path().size() > guest_limits::path_bytes ||
      std::max<std::size_t>(order.read_bytes(), order.data().size()) > guest_limits::chunk_bytes)
    return done(request_error(errc::too_large, "the path or the file chunk is too long"));
  if (auto ok = check_guest(); !ok) return done(tl::unexpected(std::move(ok.error())));
  if (chunks_.size() >= chunks_max)
    return done(too_many_requests(vm_label() + " is already copying " + std::to_string(chunks_max) +
                                  " files"));
  chunks_.push_back({file_chunk{send_to_agent_, std::move(order)}, std::move(done)});
}

// ------------------------------------------------------------------ results

error guest_hook::explain(const error& e) const {
  constexpr std::size_t detail_max_bytes = 512;
  const auto detail = describe::bounded(clean_line(e.message), detail_max_bytes);
  const auto agent = "the agent in " + vm_label();
  if (e.code == errc::unsupported) {
    const bool is_default_guest = !vm_.plan.ready_text.empty();
    return make_error(
        errc::invalid_state, "no agent runs in " + vm_label(),
        is_default_guest
            ? "run `blixard guest --agent` on the nodes, then `vm restart " + vm_.files.name + "`"
            : "if it has booted, install one in the guest: " +
                  std::string{describe::agent_install_command},
        {.cause =
             is_default_guest ? error_cause::default_guest_lacks_agent : error_cause::unspecified});
  }
  if (e.code == errc::timeout)
    return make_error(e.code, agent + " does not respond",
                      "the guest may be hung: see `vm console " + vm_.files.name + "`");
  if (e.code == errc::connection_lost)
    return make_error(errc::internal, agent + " has lost track of the command: " + detail);
  if (e.code == errc::invalid_argument) return make_error(e.code, agent + " failed: " + detail);
  return make_error(e.code, vm_label() + ": " + detail, "try again in a moment");
}

void guest_hook::respond(run& command_run) {
  const auto done = std::exchange(command_run.pending_poll, nullptr);
  if (!done) return;
  const auto& end = command_run.command.end();
  command_run.is_fetched = end.has_value();
  if (!end || *end) {
    if (end) runs_since_ms_ = 0;  // the agent has started
    pb::Answer a;
    *a.mutable_guest_output() = end ? **end : pb::GuestOutput{};
    a.mutable_guest_output()->set_held_open(!end && command_run.command.is_held_open());
    return done(std::move(a));
  }
  if (end->error().code == errc::unsupported && agent_may_be_starting()) {
    std::erase(ids_,
               std::exchange(command_run.id, 0));  // nothing was sent, so the id may be used again
    command_run.expires_ms = vm_.now_ms;
    return done(not_yet(explain(end->error())));
  }
  if (end->error().code != errc::cancelled) return done(tl::unexpected(explain(end->error())));
  if (command_run.command.is_held_open())
    return done(request_error(errc::timeout,
                              "the program has exited, but a background process that it started "
                              "kept its output open until the timeout, and is still running",
                              "start background processes with >/dev/null 2>&1"));
  done(request_error(errc::timeout,
                     "the command did not finish within " +
                         format_duration_ns(std::uint64_t{command_run.timeout_ms} * 1'000'000) +
                         " and " + end->error().message,
                     "--timeout gives it more time"));
}

bool guest_hook::agent_may_be_starting() const {
  return runs_since_ms_ != 0 && vm_.now_ms < runs_since_ms_ + agent_startup_ms && vm_.wanted &&
         should_have_agent(vm_.wanted->spec(), vm_.plan);
}

void guest_hook::reconcile() {
  if (vm_.is_up() && std::exchange(is_booting_, false)) runs_since_ms_ = vm_.now_ms;
}

/// Ends the job with the result of a `--last` command. Waits until the client has fetched the
/// result or the result has expired, because it is deleted with the VM. A command that could not be
/// started does not end the job.
void guest_hook::end_job_with(run& command_run) {
  const auto& end = command_run.command.end();
  if (!command_run.is_last || !end ||
      (!command_run.is_fetched && vm_.now_ms < command_run.expires_ms))
    return;
  command_run.is_last = false;
  if (*end || end->error().code == errc::cancelled)
    job_.command_ended(end_of_command(end->value_or(pb::GuestOutput{})));
}

void guest_hook::on_time() {
  for (auto& command_run : runs_) {
    command_run.command.work(vm_.now_ms);
    if (command_run.command.end() && !command_run.expires_ms)
      command_run.expires_ms = vm_.now_ms + kept_ms;
    if (command_run.command.end() || vm_.now_ms >= command_run.poll_deadline_ms)
      respond(command_run);
    end_job_with(command_run);
  }
  runs_.remove_if([this](const run& command_run) {
    return command_run.expires_ms && vm_.now_ms >= *command_run.expires_ms;
  });
  for (auto& command_run : chunks_) {
    command_run.work.work();
    const auto& end = command_run.work.end();
    if (!end) continue;
    pb::Answer a;
    if (*end) *a.mutable_guest_piece() = **end;
    *end ? command_run.done(std::move(a)) : command_run.done(tl::unexpected(explain(end->error())));
  }
  chunks_.remove_if(
      [](const chunk_transfer& command_run) { return command_run.work.end().has_value(); });
}

std::optional<std::uint64_t> guest_hook::deadline() const {
  std::optional<std::uint64_t> out;
  for (const auto& command_run : runs_)
    out = soonest(
        {out, command_run.command.deadline(), command_run.expires_ms,
         command_run.is_last && command_run.is_fetched ? std::optional<std::uint64_t>{0}
                                                       : std::nullopt,
         command_run.pending_poll ? std::optional{command_run.poll_deadline_ms} : std::nullopt});
  if (std::ranges::any_of(
          chunks_, [](const chunk_transfer& command_run) { return command_run.work.is_due(); }))
    out = 0;
  return out;
}

/// Drops all unfinished work, because the agent's pids and file handles are invalid in the next
/// run.
void guest_hook::on_exit() {
  const auto gone = request_error(
      errc::internal,
      vm_label() + " has exited, migrated or been suspended, or its node is stopping",
      "if the guest kept its memory, the command continues, but its result is not reported");
  for (const auto& command_run : runs_)
    if (command_run.pending_poll) command_run.pending_poll(gone);
  for (const auto& command_run : chunks_) command_run.done(gone);
  runs_.remove_if([](const run& command_run) { return !command_run.command.end(); });
  for (auto& command_run : runs_) command_run.is_last = false;
  chunks_.clear();
}

}  // namespace blixard::vm
