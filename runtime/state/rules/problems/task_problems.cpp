// Finds the workflows that have failed halfway (problems.hpp).
#include <string>

#include "runtime/describe/tasks.hpp"
#include "runtime/state/rules/cluster/problem_search.hpp"
#include "runtime/state/rules/workflows/workflows.hpp"

namespace blixard::state {

void problem_search::check_failed_tasks() {
  in_.finished_tasks.items().for_each([&](const finished_table::item& i) {
    if (!i.message->task().is_problem()) return;
    pb::Task task = i.message->task();
    for (const auto* step : steps_of(in_.steps.items(), task.id())) *task.add_steps() = *step;
    describe::annotate(task, names_);
    const auto id = std::to_string(task.id());
    const auto& hint = task.failure().hint();
    add(alert_kinds::task_failed, "task/" + id, {task.tenant(), task.vm(), task.node()},
        {describe::failure_report(task),
         (hint.empty() ? "" : hint + "; ") + "`task show " + id + "` lists the steps; this " +
             "problem ends when the same command succeeds, or with `task cancel " + id + "`"});
  });
}

}  // namespace blixard::state
