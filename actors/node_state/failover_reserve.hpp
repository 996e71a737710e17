// Schedules the failover surveys (runtime/state/rules/cluster/survey.hpp), which check whether all
// VMs could still run if any single node failed.
//
//   node-state ── VMs or nodes have changed ──► planner ── in time slices ──► latest survey
//   `cluster status`, on the I/O loop ◄── without a lock ─────────────────────────┘
//
// Surveys use at most 1 % of a CPU: after each one, the planner waits a hundred times as long as
// the survey took. `cluster status` may therefore show an outdated survey, and marks it as such.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>

#include "metrics/registry.hpp"
#include "runtime/base/os/atomic_value.hpp"
#include "runtime/state/tables/host_view.hpp"

namespace blixard::state {
class survey;
}

namespace blixard::actors {

/// The latest complete survey; null if there is none yet. Writer: the planner.
using latest_survey = atomic_value<state::survey>;

struct survey_input {
  state::host_view of;
  log_index index;  // applied index of the state in `of`
  std::shared_ptr<latest_survey> into;
};

/// Returns the latest survey, or null if there is none. For a small cluster, where a survey costs
/// no more than the status itself, computes a fresh one, which reflects the preceding command.
[[nodiscard]] std::shared_ptr<const state::survey> survey_for_status(const survey_input& q);

/// Runs the surveys inside the planner actor.
class failover_reserve {
 public:
  explicit failover_reserve(metrics::registry& registry);

  /// Begins a survey, unless one is in progress or the pause after the last one has not elapsed.
  void request(const survey_input& q);
  [[nodiscard]] bool is_surveying() const noexcept { return current_survey_ != nullptr; }
  /// Continues the survey for one millisecond.
  void run_slice();

 private:
  std::shared_ptr<state::survey> current_survey_;
  std::shared_ptr<latest_survey> destination_;
  std::uint64_t spent_ns_ = 0;  // CPU time spent on next_
  std::uint64_t next_survey_ns_ = 0;
  metrics::gauge without_reserve_;
};

}  // namespace blixard::actors
