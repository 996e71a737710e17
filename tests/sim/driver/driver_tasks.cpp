// Seeds with the `tasks` fault. Nodes run jobs and report them to the cluster through the product's
// local_tasks, as runtime/images/jobs.cpp does. A simulated operator on each node cancels tasks,
// drains nodes and brings their VMs back.
//
// A node receives the answer to a command when it applies that command, or the answer is lost.
#include <algorithm>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "messages/domain/levels.hpp"
#include "messages/proto.hpp"
#include "runtime/images/local_tasks.hpp"
#include "runtime/state/core/level.hpp"
#include "tests/sim/driver/driver.hpp"

namespace blixard::sim {
namespace {

constexpr std::size_t parallel_jobs = 2;
constexpr std::uint64_t job_steps = 8;
constexpr images::local_tasks::timing task_timing{
    .answer_ns = 100 * ms, .pause_ns = 100 * ms, .slow_ns = 500 * ms};

pb::TaskItems tasks_in(const state::machine& m, node_id caller) {
  pb::Query q;
  q.mutable_task_list();
  return m.answer(principal::of_node(caller).signs(q)).tasks();
}

}  // namespace

struct driver::task_work {
  struct job {
    pb::Task what;
    std::uint64_t steps = 0;
    std::optional<pb::Command> add;  // the command that adds its image, once proposed
  };

  task_work(node_id self, std::uint64_t drawn) : tasks(self, drawn, task_timing), chance(drawn) {}

  /// Starts a job. Some jobs compete for the same image name.
  void begin_job(node_id self) {
    job j;
    j.what.set_vm("job" + std::to_string(chance.next()));
    j.what.set_kind(chance.one_in(3) ? pb::Task::BACKUP : pb::Task::IMAGE);
    j.what.set_name(chance.one_in(4) ? "image" + std::to_string(chance.below(8)) : j.what.vm());
    j.steps = chance.below(job_steps);
    if (const auto number = tasks.begin(j.what, principal::of_node(self)); number != 0)
      jobs.emplace(number, j);
  }

  void end_job(std::uint64_t number, const error& how) {
    tasks.end(number, how);
    tasks.forget(number);
    jobs.erase(number);
  }

  /// Runs one step of a job. Returns the command to propose, if any.
  std::optional<pb::Command> run_step(std::uint64_t number, node_id self) {
    auto& j = jobs.at(number);
    const auto current = tasks.status_of(number);
    if (j.add) return j.add;
    if (current.stop) {
      end_job(number, *current.stop);
      return std::nullopt;
    }
    if (j.steps < job_steps) {
      pb::Task::Progress progress;
      progress.set_done(++j.steps * 10);
      progress.set_total(job_steps * 10);
      tasks.progress(number, progress);
    } else if (j.what.kind() == pb::Task::BACKUP) {
      end_job(number, make_error(errc::ok, {}));
      return std::nullopt;
    } else if (current.id != 0) {
      j.add = image_of(j.what, current.id, self);
    }
    return j.add;
  }

  static pb::Command image_of(const pb::Task& what, std::uint64_t task, node_id self) {
    auto c = principal::of_node(self).signs(pb::Command{});
    auto& add = *c.mutable_image_add();
    add.set_node(self.value());
    add.set_task(task);
    add.mutable_image()->set_name(what.name());
    auto& file = *add.mutable_image()->add_files();
    file.set_hash(std::string(32, 'h'));
    file.set_disk(what.vm());
    file.set_disk_bytes(1);
    file.set_format("raw");
    return c;
  }

  /// Returns a random operator command that suits the state, if any.
  std::optional<pb::Command> next_operator_command(const state::machine& m, node_id self) {
    pb::Command c;
    if (!m.settings().has_moves_at_once() && chance.one_in(2)) {  // a limit below the number of VMs
      c.mutable_cluster_set()->set_moves_at_once(1);
      return c;
    }
    if (chance.one_in(12)) {
      c.mutable_node_drain()->set_node(self.value());
      c.mutable_node_drain()->set_drain(!m.node(self)->draining() && !chance.one_in(4));
      c.mutable_node_drain()->set_back(!chance.one_in(3));
      return c;
    }
    const auto seen = tasks_in(m, self);
    if (seen.items().empty() || !chance.one_in(3)) return std::nullopt;
    const auto which = chance.below(static_cast<std::uint64_t>(seen.items_size()));
    c.set_task_cancel(seen.items(static_cast<int>(which)).id());
    return c;
  }

  images::local_tasks tasks;
  dice chance;
  std::map<std::uint64_t, job> jobs;  // by job number
  /// By job number: the last report that was sent, and its encoding.
  std::map<std::uint64_t, std::pair<images::local_tasks::proposal, std::string>> last_sent;
};

void driver::work_on_tasks() {
  if (common_.tasks == 0 || ticks_ % 5 != 0 || !state_->registration().registered() ||
      where_.witness || where_.generation != 0 || level() < tasks_level)
    return;
  if (!tasks_) tasks_ = std::make_shared<task_work>(where_.id, world_.chance().next());
  auto& work = *tasks_;
  if (work.jobs.size() < parallel_jobs && work.chance.chance(common_.tasks))
    work.begin_job(where_.id);
  if (work.tasks.needs_refresh())
    work.tasks.refresh(machine().applied_index(), tasks_in(machine(), where_.id));
  for (auto next = work.jobs.begin(); next != work.jobs.end();) {
    auto add = work.run_step((next++)->first, where_.id);
    if (add && has(mutant::image_without_task)) add->mutable_image_add()->clear_task();
    if (add) send_command(*add);
  }
  for (auto& proposal : work.tasks.due_proposals(state_->registration().incarnation(), now_ns())) {
    auto bytes = to_slice(proposal.command);
    if (has(mutant::task_begun_twice)) bytes = without_session(bytes);
    send_own(bytes);
    const auto number = proposal.number;
    work.last_sent[number] = {std::move(proposal), std::string{bytes.text()}};
  }
  if (world_.is_healing() || !work.chance.chance(common_.tasks)) return;
  if (const auto c = work.next_operator_command(machine(), where_.id)) send_command(*c);
}

void driver::deliver_task_answers(const entry& e) {
  if (!tasks_ || e.data.empty() || tasks_->chance.one_in(4)) return;
  auto& work = *tasks_;
  const auto& answer = *state_->result().answer;
  std::erase_if(work.last_sent, [&](const auto& each) {
    const bool is_answer = e.data.text().starts_with(each.second.second);  // before the stamp
    if (is_answer) work.tasks.on_answer(each.second.first, answer, now_ns());
    return is_answer;
  });
  pb::Command c;
  if (e.kind != entry_kind::normal || !parse(c, e.data) || !c.has_image_add()) return;
  const auto& name = c.image_add().image().files(0).disk();
  const auto it =
      std::ranges::find_if(work.jobs, [&](const auto& j) { return j.second.what.vm() == name; });
  if (it != work.jobs.end())
    work.end_job(it->first, make_error(static_cast<errc>(answer.error()), {}));
}

}  // namespace blixard::sim
