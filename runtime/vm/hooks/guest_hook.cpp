#include "runtime/vm/hooks/guest_hook.hpp"

#include <algorithm>
#include <filesystem>
#include <system_error>
#include <utility>

#include "messages/domain/vm_job.hpp"
#include "messages/guest_limits.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/describe/health.hpp"
#include "runtime/describe/text.hpp"
#include "runtime/guard/shared/console.hpp"
#include "runtime/vm/guest/job_end.hpp"

namespace blixard::vm {
namespace {

tl::unexpected<error> errand_refused(errc code, std::string why, std::string hint = {}) {
  return tl::unexpected(make_error(code, std::move(why), std::move(hint)));
}

tl::unexpected<error> too_many_errands(std::string why) {
  auto e = make_error(errc::overloaded, std::move(why), "try again when one has ended");
  e.retry_after_ms = 1000;
  return tl::unexpected(std::move(e));
}

tl::unexpected<error> not_yet(error e) {
  e.retry_after_ms = guest_limits::ask_again_ms;
  return tl::unexpected(std::move(e));
}

/// Of the default guest that is known: scripts/guest leaves a file beside the kernel. A job is made
/// to be used at once. Of any other guest it is better to say now that it has none.
bool should_have_agent(const pb::VmSpec& spec, const launch_plan& plan) {
  const auto flag = std::ranges::find(plan.argv, "-kernel");
  if (plan.ready_text.empty() || plan.argv.end() - flag < 2) return is_job(spec);
  std::error_code unknown;
  return std::filesystem::exists(std::filesystem::path{flag[1]}.parent_path() / "agent", unknown);
}

tl::expected<void, error> check_order(const pb::GuestExec& order) {
  if (order.id() == 0 || order.argv().empty() || order.timeout_ms() == 0 ||
      order.timeout_ms() > guest_limits::command_ms)
    return errand_refused(errc::invalid_argument,
                          "a command needs an id, a program, and a timeout of at most a day");
  std::size_t bytes = order.input().size();
  for (const auto& word : order.argv()) bytes += word.size() + 1;
  if (bytes <= guest_limits::input_bytes) return {};
  return errand_refused(
      errc::too_large,
      "the command and its input have more than " + describe::size_text(guest_limits::input_bytes),
      "put it into a file: see `help vm copy`");
}

}  // namespace

// ------------------------------------------------------------------ what is asked for

void guest_hook::take(guest_request request) {
  if (request.query.has_guest_exec())
    exec(request.query.guest_exec(), std::move(request.done));
  else
    file(std::move(*request.query.mutable_guest_file()), std::move(request.done));
}

tl::expected<void, error> guest_hook::check_guest() const {
  const auto& name = vm_.files.name;
  if (vm_.lifecycle_state.now() == condition::paused)
    return errand_refused(errc::invalid_state, called() + " is paused",
                          "`vm resume " + name + "` lets it go on");
  const auto now = vm_.lifecycle_state.now();
  const bool is_wanted =
      !vm_.lifecycle_state.has_desire() || vm_.lifecycle_state.wish().state == want::running;
  if (is_wanted && (now == condition::absent || now == condition::starting))
    return not_yet(make_error(errc::invalid_state, called() + " does not run yet",
                              "`vm show " + name + "` says why"));
  if (vm_.lifecycle_state.now() != condition::running || vm_.state.frozen)
    return errand_refused(errc::invalid_state, called() + " does not run",
                          "`vm show " + name + "` says why");
  if (!vm_.is_qemu())
    return errand_refused(errc::invalid_state, called() + " is a process: it has no guest",
                          "`vm console " + name + "` types to the process");
  return {};
}

tl::expected<void, error> guest_hook::start(const pb::GuestExec& order) {
  if (order.step() != pb::GuestExec::START || std::ranges::find(ids_, order.id()) != ids_.end())
    return errand_refused(errc::internal,
                          "the node does not know what came of the command: " + called() +
                              " or the node was restarted, or it ended long ago");
  if (auto ok = check_order(order).and_then([this] { return check_guest(); }); !ok) return ok;
  if (order.last() && !goes_on_exit(vm_.wanted->spec()))
    return errand_refused(errc::invalid_state, "--last is for a VM that is deleted when it ends",
                          "`vm set " + vm_.files.name + " --on-exit delete` makes it one");
  if (runs_.size() >= commands_max) {
    const auto done_with = std::ranges::find(runs_, true, &run::is_fetched);
    if (done_with == runs_.end())
      return too_many_errands(called() + " runs " + std::to_string(commands_max) + " commands");
    runs_.erase(done_with);
  }
  if (ids_.size() >= ids_max) ids_.pop_front();
  ids_.push_back(order.id());
  runs_.push_back({.id = order.id(),
                   .command = {ask_, order, guest_command::output::kept, vm_.now_ms},
                   .timeout_ms = order.timeout_ms(),
                   .is_last = order.last()});
  return {};
}

void guest_hook::exec(const pb::GuestExec& order, answer_to done) {
  auto one = std::ranges::find(runs_, order.id(), &run::id);
  if (one == runs_.end()) {
    if (auto ok = start(order); !ok) return done(tl::unexpected(std::move(ok.error())));
    one = std::prev(runs_.end());
  }
  if (order.step() == pb::GuestExec::CANCEL) {
    one->command.cancel();
    one->is_fetched = one->command.end().has_value();
  }
  tell(*one);  // who has waited until now has lost the connection, or patience
  one->waits = std::move(done);
  one->waits_until_ms = vm_.now_ms + std::min<std::uint64_t>(order.wait_ms(), wait_max_ms);
  if (one->command.end()) tell(*one);
}

void guest_hook::file(pb::GuestFile order, answer_to done) {
  if (order.path().size() > guest_limits::path_bytes ||
      std::max<std::size_t>(order.read_bytes(), order.data().size()) > guest_limits::chunk_bytes)
    return done(errand_refused(errc::too_large, "the path or the piece of the file is too long"));
  if (auto ok = check_guest(); !ok) return done(tl::unexpected(std::move(ok.error())));
  if (chunks_.size() >= chunks_max)
    return done(too_many_errands(called() + " copies " + std::to_string(chunks_max) + " files"));
  chunks_.push_back({file_chunk{ask_, std::move(order)}, std::move(done)});
}

// ------------------------------------------------------------------ what comes of it

error guest_hook::explained(const error& e) const {
  constexpr std::size_t said_max_bytes = 512;
  const auto said = describe::bounded(clean_line(e.message), said_max_bytes);
  const auto agent = "the agent in " + called();
  if (e.code == errc::unsupported) {
    const bool is_default_guest = !vm_.plan.ready_text.empty();
    return make_error(
        errc::invalid_state, "no agent runs in " + called(),
        is_default_guest
            ? "run `blixard guest --agent` on the nodes, then `vm restart " + vm_.files.name + "`"
            : "if it has booted, install one in the guest: " +
                  std::string{describe::installs_agent});
  }
  if (e.code == errc::timeout)
    return make_error(e.code, agent + " does not answer",
                      "the guest may hang: see `vm console " + vm_.files.name + "`");
  if (e.code == errc::connection_lost)
    return make_error(errc::internal, agent + " has lost track of the command: " + said);
  if (e.code == errc::invalid_argument) return make_error(e.code, agent + " failed: " + said);
  return make_error(e.code, called() + ": " + said, "try again in a moment");
}

void guest_hook::tell(run& one) {
  const auto done = std::exchange(one.waits, nullptr);
  if (!done) return;
  const auto& end = one.command.end();
  one.is_fetched = end.has_value();
  if (!end || *end) {
    if (end) runs_since_ms_ = 0;  // its agent has come
    pb::Answer a;
    *a.mutable_guest_output() = end ? **end : pb::GuestOutput{};
    return done(std::move(a));
  }
  if (end->error().code == errc::unsupported && agent_may_come()) {
    std::erase(ids_, std::exchange(one.id, 0));  // nothing was sent: it may be started again
    one.kept_until_ms = vm_.now_ms;
    return done(not_yet(explained(end->error())));
  }
  if (end->error().code != errc::cancelled) return done(tl::unexpected(explained(end->error())));
  done(errand_refused(errc::timeout,
                      "the command did not end within " +
                          format_duration_ns(std::uint64_t{one.timeout_ms} * 1'000'000) + " and " +
                          end->error().message,
                      "--timeout gives it more time"));
}

bool guest_hook::agent_may_come() const {
  return runs_since_ms_ != 0 && vm_.now_ms < runs_since_ms_ + agent_comes_ms && vm_.wanted &&
         should_have_agent(vm_.wanted->spec(), vm_.plan);
}

void guest_hook::settle() {
  if (vm_.is_up() && std::exchange(is_booting_, false)) runs_since_ms_ = vm_.now_ms;
}

/// Only once its client has the result, or has had its time: with the VM that is gone, too. A
/// command that could not be started ends nothing.
void guest_hook::end_job_with(run& one) {
  const auto& end = one.command.end();
  if (!one.is_last || !end || (!one.is_fetched && vm_.now_ms < one.kept_until_ms)) return;
  one.is_last = false;
  if (*end || end->error().code == errc::cancelled)
    job_.command_ended(end_of_command(end->value_or(pb::GuestOutput{})));
}

void guest_hook::on_time() {
  for (auto& one : runs_) {
    one.command.work(vm_.now_ms);
    if (one.command.end() && !one.kept_until_ms) one.kept_until_ms = vm_.now_ms + kept_ms;
    if (one.command.end() || vm_.now_ms >= one.waits_until_ms) tell(one);
    end_job_with(one);
  }
  runs_.remove_if(
      [this](const run& one) { return one.kept_until_ms && vm_.now_ms >= *one.kept_until_ms; });
  for (auto& one : chunks_) {
    one.work.work();
    const auto& end = one.work.end();
    if (!end) continue;
    pb::Answer a;
    if (*end) *a.mutable_guest_piece() = **end;
    *end ? one.done(std::move(a)) : one.done(tl::unexpected(explained(end->error())));
  }
  chunks_.remove_if([](const piece& one) { return one.work.end().has_value(); });
}

std::optional<std::uint64_t> guest_hook::deadline() const {
  std::optional<std::uint64_t> out;
  for (const auto& one : runs_)
    out = soonest({out, one.command.deadline(), one.kept_until_ms,
                   one.is_last && one.is_fetched ? std::optional<std::uint64_t>{0} : std::nullopt,
                   one.waits ? std::optional{one.waits_until_ms} : std::nullopt});
  if (std::ranges::any_of(chunks_, [](const piece& one) { return one.work.is_due(); })) out = 0;
  return out;
}

/// Numbers of processes and files mean others in the next run.
void guest_hook::ended() {
  const auto gone = errand_refused(
      errc::internal, called() + " has ended, moved or been suspended, or its node stops",
      "in a guest that has kept its memory a command goes on, but its end is not told");
  for (const auto& one : runs_)
    if (one.waits) one.waits(gone);
  for (const auto& one : chunks_) one.done(gone);
  runs_.remove_if([](const run& one) { return !one.command.end(); });
  for (auto& one : runs_) one.is_last = false;
  chunks_.clear();
}

}  // namespace blixard::vm
