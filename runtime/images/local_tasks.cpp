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

local_tasks::local_tasks(node_id self, std::uint64_t drawn, timing times)
    : self_(self), client_("tasks-" + std::to_string(drawn)), times_(times) {}

// ---------------------------------------------------------------- calls from workers

std::uint64_t local_tasks::begin(pb::Task what, const pb::Who& who) {
  const auto open = std::ranges::count_if(all_, [](const auto& w) { return !w.second.is_over; });
  if (static_cast<std::size_t>(open) >= open_max) return 0;
  auto& w = all_[++last_number_];
  w.what = std::move(what);
  w.who = who;
  return last_number_;
}

void local_tasks::progress(std::uint64_t number, const pb::Task::Progress& now) {
  if (const auto it = all_.find(number); it != all_.end())
    *it->second.what.mutable_progress() = now;
}

void local_tasks::end(std::uint64_t number, const error& how) {
  if (const auto it = all_.find(number); it != all_.end() && !it->second.end) it->second.end = how;
}

void local_tasks::forget(std::uint64_t number) {
  if (const auto it = all_.find(number); it != all_.end()) it->second.is_forgotten = true;
}

local_tasks::task_status local_tasks::standing_of(std::uint64_t number) const {
  const auto it = all_.find(number);
  return it == all_.end() ? task_status{} : it->second.stands;
}

// ---------------------------------------------------------------- exchange with the cluster

bool local_tasks::has_updates(const work& w, std::uint64_t now_ns) const {
  const auto& now = w.what.progress();
  if (now_ns - w.said_ns < times_.pause_ns) return false;
  return now.step() != w.said.step() || tenths_of(now) != tenths_of(w.said) ||
         (now.done() != w.said.done() && now_ns - w.said_ns >= times_.slow_ns);
}

std::optional<pb::Command> local_tasks::next_word(work& w, std::uint64_t incarnation,
                                                  std::uint64_t now_ns) {
  if (!w.stands.is_known && !w.beginning) {
    auto& c = w.beginning.emplace();
    c.set_client(client_);
    c.set_seq(++last_seq_);
    auto& task = *c.mutable_task_begin()->mutable_task();
    task = w.what;
    task.set_node(self_.value());
    task.set_incarnation(incarnation);
    if (w.who.via() != 0) *c.mutable_who() = w.who;
  }
  if (!w.stands.is_known) return w.beginning;
  if (!w.end && !has_updates(w, now_ns)) return std::nullopt;
  pb::Command c;
  auto& say = *c.mutable_task_say();
  say.set_id(w.stands.id);
  *say.mutable_progress() = w.what.progress();
  if (w.end) {
    say.set_ended(true);
    say.set_error(static_cast<std::uint32_t>(w.end->code));
    say.set_message(w.end->message);
  }
  return c;
}

std::vector<local_tasks::word> local_tasks::due(std::uint64_t incarnation, std::uint64_t now_ns) {
  std::erase_if(all_, [](const auto& w) { return w.second.is_over && w.second.is_forgotten; });
  std::vector<word> out;
  for (auto& [number, w] : all_) {
    if (w.is_over || now_ns < w.not_before_ns) continue;
    auto command = next_word(w, incarnation, now_ns);
    if (!command) continue;
    w.not_before_ns = now_ns + times_.answer_ns;
    out.push_back({number, std::move(*command)});
  }
  return out;
}

/// Handles a final response to TaskBegin, which a retry would not change.
void local_tasks::take_beginning(work& w, const pb::Answer& answer) {
  const auto code = static_cast<errc>(answer.error());
  w.said = w.beginning->task_begin().task().progress();
  w.beginning.reset();
  if (code == errc::conflict) return;  // the node's incarnation has changed, or is about to
  w.stands.is_known = true;
  if (!answer.tasks().items().empty()) w.stands.id = answer.tasks().items(0).id();
  if (code == errc::permission_denied)
    w.stands.stop = make_error(code, answer.message(), answer.hint());
  w.is_over = w.stands.id == 0;
}

void local_tasks::answered(const word& said, const pb::Answer& answer, std::uint64_t now_ns) {
  const auto it = all_.find(said.number);
  if (it == all_.end()) return;
  auto& w = it->second;
  const auto code = static_cast<errc>(answer.error());
  w.not_before_ns = code == errc::ok ? now_ns : now_ns + times_.pause_ns;
  if (may_work_later(code)) return;
  w.said_ns = now_ns;
  if (said.command.has_task_begin()) {
    if (w.beginning && w.beginning->seq() == said.command.seq()) take_beginning(w, answer);
  } else if (code == errc::ok) {
    w.said = said.command.task_say().progress();
    w.is_over = w.is_over || said.command.task_say().ended();
  }
}

bool local_tasks::is_curious() const {
  return std::ranges::any_of(all_, [](const auto& each) {
    const work& w = each.second;
    return w.stands.id != 0 && !w.end && !w.is_over;
  });
}

void local_tasks::learn(log_index at, const pb::TaskItems& rows) {
  for (auto& each : all_) {
    work& w = each.second;
    const auto id = w.stands.id;
    if (id == 0 || id > at.value() || w.end || w.is_over) continue;
    const auto row = std::ranges::find(rows.items(), id, &pb::Task::id);
    const auto task = "task " + std::to_string(id);
    w.is_over = row == rows.items().end();
    if (w.stands.stop) continue;
    if (w.is_over)
      w.stands.stop =
          make_error(errc::invalid_state, task + " has ended: its node was declared down meanwhile",
                     "run the command again");
    else if (row->cancelled())
      w.stands.stop =
          make_error(errc::cancelled, task + " was cancelled",
                     "`event list --from " + std::to_string(id) + "` shows who cancelled it");
  }
}

}  // namespace blixard::images
