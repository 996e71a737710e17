// Keeps the recent finished tasks (workflows.hpp). Each kind has its own limit, so that a night of
// backups does not displace the last rollback. A task that is still a problem goes last.
#include <algorithm>
#include <format>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "messages/domain/levels.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/cluster/tasks.hpp"
#include "runtime/state/rules/vm/suspension.hpp"
#include "runtime/state/rules/workflows/workflows.hpp"

namespace blixard::state {
namespace {

using finished_ptr = std::shared_ptr<const pb::FinishedTask>;

/// Returns them oldest first.
std::vector<finished_ptr> finished_with_prefix(const finished_table& all, std::string_view prefix) {
  std::vector<finished_ptr> out;
  all.items().for_each_from(prefix, [&](const finished_table::item& i) {
    if (!i.message->key().starts_with(prefix)) return false;
    out.push_back(i.message);
    return true;
  });
  return out;
}

void erase_steps_of(step_table& all, const pb::Task& task) {
  for (std::uint32_t number = 0; number < task.step_count(); ++number)
    all.erase(step_key(task.id(), number));
}

void limit_finished_steps(machine::tables& t) {
  auto& steps = std::get<step_table>(t.all);
  std::vector<const pb::Task*> newest_first;
  std::get<finished_table>(t.all).items().for_each([&](const finished_table::item& i) {
    if (i.message->task().step_count() != 0) newest_first.push_back(&i.message->task());
  });
  std::ranges::sort(newest_first, std::greater{}, [](const pb::Task* task) {
    return std::pair{task->ended_ms(), task->id()};
  });
  std::size_t kept = 0;
  for (const auto* task : newest_first)
    if (kept += task->step_count();
        kept > workflow_limits::finished_steps && find_step(t, task->id(), 0) != nullptr)
      erase_steps_of(steps, *task);
}

/// A rollback to another snapshot also settles a rollback that has failed.
bool repeats(const pb::Task& task, const pb::Task& earlier) {
  if (task.kind() == pb::Task::SITE_RESTORE) return task.name() == earlier.name();
  return task.tenant() == earlier.tenant() && task.vm() == earlier.vm() &&
         task.node() == earlier.node();
}

bool is_saving_or_loading(const pb::Vm& vm) {
  return vm.has_suspension() && vm.suspension().step() != pb::Suspension::SAVED;
}

/// Returns why a migration has ended without arriving, or no reason if a user has cancelled it.
reason migration_failure(const command_context& w, const pb::Vm& before, const pb::Vm& now) {
  if (now.moved().index() == before.move().index()) return now.moved().why();
  if (now.events().empty()) return {};
  const auto& last = *now.events().rbegin();
  const bool is_stranded = now.node() == 0 || last.why().code() == reason::STAYS;
  return last.index() == w.applied.value() && is_stranded ? last.why() : reason{};
}

void record_ended_tasks(const command_context& w, const pb::Vm& before, const pb::Vm& now) {
  if (before.move_to() != 0 && (now.move_to() == 0 || now.move().index() != before.move().index()))
    record_outcome(w, migration_task_of(before), now.node() == before.move_to(),
                   migration_failure(w, before, now));
  if (before.has_verifying() && now.verifying().id() != before.verifying().id())
    record_outcome(w, verify_task_of(before), now.verified().id() == before.verifying().id());
  if (const auto step = before.suspension().step();
      is_saving_or_loading(before) && (!now.has_suspension() || now.suspension().step() != step)) {
    const bool is_done = step == pb::Suspension::SAVING
                             ? now.suspension().step() == pb::Suspension::SAVED
                             : !now.has_suspension() && (now.phase() == pb::PHASE_RUNNING ||
                                                         now.phase() == pb::PHASE_PAUSED);
    record_outcome(w, suspension_task_of(before), is_done,
                   now.desired() == before.desired() || !now.has_why() ? reason{} : now.why());
  }
  if (before.disks().empty()) return;
  for (const auto& replica : before.disks(0).copies())
    if (replica.state() == pb::Disk::COPY_REWRITTEN && replica.node() != before.move_to() &&
        is_in_sync_on(now, node_id{replica.node()}))
      record_outcome(w, replica_task_of(before, replica), true);
}

}  // namespace

void record_finished_task(const command_context& w, pb::Task task) {
  if (w.level() < workflows_level) return;
  auto& all = std::get<finished_table>(w.tables.all);
  const auto prefix = std::format("{:02}/", static_cast<int>(task.kind()));
  if (task.state() == pb::Task::DONE || task.is_problem())
    for (const auto& earlier : finished_with_prefix(all, prefix))
      if (earlier->task().is_problem() && repeats(task, earlier->task())) {
        pb::FinishedTask settled = *earlier;
        settled.mutable_task()->clear_is_problem();
        all.put(std::move(settled));
      }
  if (const auto known = finished_with_prefix(all, prefix);
      known.size() >= workflow_limits::finished_per_kind) {
    const auto oldest = *std::ranges::min_element(known, {}, [&](const finished_ptr& one) {
      const bool is_problem = one->task().is_problem();
      return std::pair{is_problem, is_problem && one->task().tenant() != task.tenant()};
    });
    erase_steps_of(std::get<step_table>(w.tables.all), oldest->task());
    all.erase(oldest->key());
  }
  const bool has_steps = task.step_count() != 0;
  task.set_ended_ms(w.time_ms);
  task.clear_cancelled();
  task.clear_waits();
  task.clear_percent();
  pb::FinishedTask row;
  row.set_key(prefix + task_key(w.applied.value()) + "/" + task.key());
  *row.mutable_task() = std::move(task);
  all.put(std::move(row));
  if (has_steps) limit_finished_steps(w.tables);
}

void record_outcome(const command_context& w, pb::Task task, bool is_done, const reason& failure) {
  const bool has_failed = !is_done && failure.code() != reason::NOTHING;
  task.set_state(is_done ? pb::Task::DONE : has_failed ? pb::Task::FAILED : pb::Task::CANCELLED);
  if (has_failed) *task.mutable_failure()->mutable_why() = failure;
  record_finished_task(w, std::move(task));
}

void record_finished_vm_tasks(const command_context& w) {
  if (w.level() < workflows_level) return;
  // A cold migration first releases its reservation, and ends with the next change of that VM.
  const pb::Vm* with_reservation = nullptr;
  for (const auto& vm : w.vms_and_nodes.replaced().vms) {
    if (!vm.before) continue;
    const auto& now = vm.after ? *vm.after : pb::Vm::default_instance();
    if (vm.before->has_move() && now.move_to() != 0 && !now.has_move())
      with_reservation = vm.before.get();
    else if (with_reservation != nullptr && with_reservation->id() == vm.before->id())
      record_ended_tasks(w, *std::exchange(with_reservation, nullptr), now);
    else
      record_ended_tasks(w, *vm.before, now);
  }
}

const pb::FinishedTask* find_finished_task(const machine::tables& t, std::uint64_t id) {
  const pb::FinishedTask* out = nullptr;
  std::get<finished_table>(t.all).items().for_each([&](const finished_table::item& i) {
    if (id != 0 && i.message->task().id() == id) out = i.message.get();
  });
  return out;
}

}  // namespace blixard::state
