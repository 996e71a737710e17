#include "runtime/images/local_tasks.hpp"

#include <algorithm>
#include <utility>

namespace blixard::images {
namespace {

std::uint64_t tenths_of(const pb::Task::Progress& p) {
  return p.total() < 10 ? 0 : p.done() / (p.total() / 10);
}

}  // namespace

bool may_work_later(errc code) noexcept {
  return code == errc::unsupported || code == errc::no_leader || code == errc::not_leader ||
         code == errc::overloaded || code == errc::timeout || code == errc::unavailable ||
         code == errc::connection_lost || code == errc::leadership_lost;
}

local_tasks::local_tasks(node_id self, std::uint64_t process_id, timing times)
    : self_(self), client_("tasks-" + std::to_string(process_id)), times_(times) {}

// ---------------------------------------------------------------- calls from workers

std::uint64_t local_tasks::begin(pb::Task what, const principal& by) {
  const auto open = std::ranges::count_if(work_, [](const auto& w) { return !w.second.is_closed; });
  if (static_cast<std::size_t>(open) >= open_max) return 0;
  work_.try_emplace(++last_number_, std::move(what), by);
  return last_number_;
}

void local_tasks::progress(std::uint64_t number, const pb::Task::Progress& now) {
  if (const auto it = work_.find(number); it != work_.end())
    *it->second.what.mutable_progress() = now;
}

void local_tasks::end(std::uint64_t number, const error& how) {
  if (const auto it = work_.find(number); it != work_.end() && !it->second.end)
    it->second.end = how;
}

void local_tasks::forget(std::uint64_t number) {
  if (const auto it = work_.find(number); it != work_.end()) it->second.is_forgotten = true;
}

local_tasks::task_status local_tasks::status_of(std::uint64_t number) const {
  const auto it = work_.find(number);
  return it == work_.end() ? task_status{} : it->second.status;
}

// ---------------------------------------------------------------- exchange with the cluster

bool local_tasks::has_updates(const work& w, std::uint64_t now_ns) const {
  const auto& now = w.what.progress();
  if (now_ns - w.sent_ns < times_.pause_ns) return false;
  return now.step() != w.sent.step() || now.idle_until_ms() != w.sent.idle_until_ms() ||
         tenths_of(now) != tenths_of(w.sent) ||
         (now.done() != w.sent.done() && now_ns - w.sent_ns >= times_.slow_ns);
}

std::optional<pb::Command> local_tasks::next_command(work& w, std::uint64_t incarnation,
                                                     std::uint64_t now_ns) {
  if (!w.status.is_known && !w.begin_command) {
    auto& c = w.begin_command.emplace(w.by.signs(pb::Command{}));
    c.set_client(client_);
    c.set_seq(++last_seq_);
    auto& task = *c.mutable_task_begin()->mutable_task();
    task = w.what;
    task.set_node(self_.value());
    task.set_incarnation(incarnation);
  }
  if (!w.status.is_known) return w.begin_command;
  if (!w.end && !has_updates(w, now_ns)) return std::nullopt;
  pb::Command c;
  auto& report = *c.mutable_task_say();
  report.set_id(w.status.id);
  *report.mutable_progress() = w.what.progress();
  if (w.end) {
    report.set_ended(true);
    report.set_error(static_cast<std::uint32_t>(w.end->code));
    report.set_message(w.end->message);
  }
  return c;
}

std::vector<local_tasks::proposal> local_tasks::due_proposals(std::uint64_t incarnation,
                                                              std::uint64_t now_ns) {
  std::erase_if(work_, [](const auto& w) { return w.second.is_closed && w.second.is_forgotten; });
  std::vector<proposal> out;
  for (auto& [number, w] : work_) {
    if (w.is_closed || now_ns < w.not_before_ns) continue;
    auto command = next_command(w, incarnation, now_ns);
    if (!command) continue;
    w.not_before_ns = now_ns + times_.answer_ns;
    out.push_back({number, std::move(*command)});
  }
  return out;
}

/// Handles a final response to TaskBegin, which a retry would not change.
void local_tasks::on_begin_response(work& w, const pb::Answer& answer) {
  const auto code = static_cast<errc>(answer.error());
  w.sent = w.begin_command->task_begin().task().progress();
  const bool browses = w.begin_command->task_begin().task().kind() == pb::Task::BROWSE;
  w.begin_command.reset();
  if (code == errc::conflict) return;  // the node's incarnation has changed, or is about to
  w.status.is_known = true;
  if (!answer.tasks().items().empty()) w.status.id = answer.tasks().items(0).id();
  if (code == errc::permission_denied || (browses && code != errc::ok))
    w.status.stop = make_error(code, answer.message(), answer.hint());
  w.is_closed = w.status.id == 0;
}

void local_tasks::on_answer(const proposal& sent, const pb::Answer& answer, std::uint64_t now_ns) {
  const auto it = work_.find(sent.number);
  if (it == work_.end()) return;
  auto& w = it->second;
  const auto code = static_cast<errc>(answer.error());
  w.not_before_ns = code == errc::ok ? now_ns : now_ns + times_.pause_ns;
  if (may_work_later(code)) return;
  w.sent_ns = now_ns;
  if (sent.command.has_task_begin()) {
    if (w.begin_command && w.begin_command->seq() == sent.command.seq())
      on_begin_response(w, answer);
  } else if (code == errc::ok) {
    w.sent = sent.command.task_say().progress();
    w.is_closed = w.is_closed || sent.command.task_say().ended();
  }
}

bool local_tasks::needs_refresh() const {
  return std::ranges::any_of(work_, [](const auto& each) {
    const work& w = each.second;
    return w.status.id != 0 && !w.end && !w.is_closed;
  });
}

void local_tasks::refresh(log_index at, const pb::TaskItems& rows) {
  for (auto& each : work_) {
    work& w = each.second;
    const auto id = w.status.id;
    if (id == 0 || id > at.value() || w.end || w.is_closed) continue;
    const auto row = std::ranges::find(rows.items(), id, &pb::Task::id);
    const auto task = "task " + std::to_string(id);
    w.is_closed = row == rows.items().end();
    if (w.status.stop) continue;
    if (w.is_closed)
      w.status.stop =
          make_error(errc::invalid_state, task + " has ended: its node was declared down meanwhile",
                     "run the command again");
    else if (row->cancelled())
      w.status.stop =
          make_error(errc::cancelled, task + " was cancelled",
                     "`event list --from " + std::to_string(id) + "` shows who cancelled it");
  }
}

}  // namespace blixard::images
