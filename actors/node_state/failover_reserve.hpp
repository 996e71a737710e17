// May one host fail: who makes the surveys (runtime/state/rules/cluster/survey.hpp), and when.
//
//   node-state ── VMs or nodes have changed ──► planner ── in slices ──► latest survey
//   `cluster status`, on the loop ◄── without a lock ────────────────────────┘
//
// The planner gives them 1 % of a processor at most: after each one it pauses a hundred times as
// long. So a status may show an older one, and says so.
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

/// Whole; null: there is none yet. Writer: the planner.
using latest_survey = replaced<state::survey>;

struct reserve_question {
  state::host_view of;
  log_index index;  // of that state
  std::shared_ptr<latest_survey> into;
};

/// The latest one; null: there is none. That of a cluster so small that it costs no more than the
/// status itself is made here, and so knows of the command before.
[[nodiscard]] std::shared_ptr<const state::survey> survey_for_status(const reserve_question& q);

/// The planner's part.
class failover_reserve {
 public:
  explicit failover_reserve(metrics::registry& registry);

  /// Begins a survey, unless one is under way or it is too early.
  void ask(const reserve_question& q);
  [[nodiscard]] bool is_surveying() const noexcept { return next_ != nullptr; }
  /// For a millisecond.
  void go_on();

 private:
  std::shared_ptr<state::survey> next_;
  std::shared_ptr<latest_survey> into_;
  std::uint64_t spent_ns_ = 0;  // on next_
  std::uint64_t due_ns_ = 0;
  metrics::gauge without_reserve_;
};

}  // namespace blixard::actors
