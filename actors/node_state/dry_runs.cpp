#include "actors/node_state/dry_runs.hpp"

#include <utility>

#include "actors/frames.hpp"
#include "actors/node_state/status.hpp"
#include "actors/post.hpp"
#include "runtime/net/io/loop.hpp"
#include "runtime/state/rules/cluster/drains.hpp"
#include "runtime/state/tables/command_view.hpp"

namespace blixard::actors {
namespace {

/// Returns the command as the authenticator and the leader would pass it on: with the caller's
/// identity and this node's time, and without ids chosen by the client.
tl::expected<pb::Command, error> extract_command(const pb::Query& q, const std::string& encoded,
                                                 std::uint32_t level) {
  const auto bytes = slice::copy_of(encoded);
  pb::Command out;
  if (!parse(out, bytes))
    return tl::unexpected(make_error(errc::invalid_argument, "not a command"));
  const bool is_planned =
      out.has_vm_create() || out.has_checked_drain() || out.has_workflow_start();
  const auto kind = is_planned ? frame_kind::planned : frame_kind::command;
  const auto about = state::subject_of(kind, bytes);
  // Only nodes retire a node, or add images and restore VMs after a download. A dry run may
  // pretend.
  const bool may_pretend =
      out.has_node_retire() ||
      (q.has_trials() && (out.has_image_add() || out.backup_return().adopts()));
  const auto verdict = may_pretend ? errc::ok : state::check_client_command(kind, bytes, level);
  if (verdict == errc::unsupported)
    return tl::unexpected(make_error(
        verdict, "some members run an older version, which does not support this command"));
  if (verdict != errc::ok ||
      (about != state::subject::other && about != state::subject::permissions))
    return tl::unexpected(
        make_error(errc::invalid_argument, "this command does not support a dry run"));
  out.clear_client();
  out.set_time_ms(unix_time_ms());
  *out.mutable_who() = q.who();
  if (out.has_vm_create()) {
    out.mutable_vm_create()->clear_decision();
    out.mutable_vm_create()->clear_uuid();
    out.mutable_vm_create()->clear_disk_id();
  }
  return out;
}

}  // namespace

std::optional<error> dry_runs::begin(const origin& from, const pb::Query& q,
                                     const state::machine& machine) {
  const auto overloaded =
      error{errc::overloaded, "too many dry runs are waiting on the leader", "try again", 200};
  const auto& listed = q.trials().commands();
  if (std::cmp_greater(listed.size(), commands_max))
    return make_error(errc::too_large, "the dry run has too many commands");
  queued_run run{from, {}, q.has_trials(), machine.scratch_copy()};
  for (int i = 0; i < (run.is_list ? listed.size() : 1); ++i) {
    auto command =
        extract_command(q, run.is_list ? listed[i] : q.trial(), machine.inventory()->level);
    if (!command) return std::move(command.error());
    if (command->has_access_set() && !info_.tls)
      return make_error(errc::invalid_state, "a cluster without TLS has no users to grant roles to",
                        "`blixard init` sets up a cluster with TLS");
    state::add_voters(*machine.inventory(), current_node_view(info_), *command);
    if (command->has_image_add()) command->mutable_image_add()->set_node(info_.self.value());
    if (command->has_backup_return())
      command->mutable_backup_return()->set_tried_on(info_.self.value());
    run.commands.push_back(std::move(*command));
  }
  const std::lock_guard guard(lock_);
  if (!waiting_.has_capacity(q.who().name()) ||
      waiting_commands_ + run.commands.size() > commands_max)
    return overloaded;
  if (auto posted = worker_.post([this] { run_next(); }); !posted) return std::move(posted.error());
  waiting_commands_ += run.commands.size();
  waiting_.push(q.who().name(), std::move(run));
  return std::nullopt;
}

void dry_runs::run_next() {
  std::unique_lock guard(lock_);
  auto wanted = waiting_.pop();
  waiting_commands_ -= wanted.commands.size();
  guard.unlock();
  if (wanted.from.is_late(net::monotonic_ns())) return;
  auto answer = wanted.is_list ? std::move(wanted.copy).dry_run(wanted.commands)
                               : std::move(wanted.copy).dry_run(wanted.commands.front());
  answer.set_node(info_.self.value());
  post(to_.router, answers{{{wanted.from, answer_frame(wanted.from.request, answer)}}});
}

}  // namespace blixard::actors
