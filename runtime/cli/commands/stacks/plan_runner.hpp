// Carries out a plan, stage by stage, and stops at the first failure. Pure.
//
// It keeps no record of its progress: the next plan begins where this one has ended.
#pragma once

#include <deque>
#include <map>
#include <optional>
#include <set>
#include <vector>

#include "runtime/cli/commands/stacks/plan.hpp"

namespace blixard::cli {

/// Finishes with an empty result or an error.
class plan_runner final : public procedure {
 public:
  static constexpr std::size_t parallel_max = 64;

  /// Fails when no step has finished for `patience_ms`. `plan` must outlive the runner.
  plan_runner(const stack_plan& plan, std::uint32_t patience_ms);

  task::step start(task_clock now) override;
  task::step on_reply(const reply& r, task_clock now, std::size_t which) override;
  task::step on_timer(task_clock now) override;
  [[nodiscard]] std::string background_hint() const override;

 private:
  [[nodiscard]] task::step proceed(task_clock now);
  void send(const plan_step& step, task_clock now, task::step& out);
  [[nodiscard]] task::step forward(task::step inner, task_clock now);
  void on_result(const plan_step& step, const command_result& r, task_clock now);
  void fail(const plan_step& step, error why);

  const stack_plan& plan_;
  const std::uint32_t patience_ms_;
  std::map<plan_stage, std::vector<plan_step>>::const_iterator next_stage_;
  std::deque<const plan_step*> ready_;
  std::vector<const plan_step*> to_repeat_;            // after the next pause
  std::map<std::size_t, const plan_step*> in_flight_;  // by request
  std::size_t requests_ = 0;
  bool is_pausing_ = false;
  /// The step that needs several requests, while it runs.
  struct running_command {
    const plan_step* step;
    task work;
    std::size_t first_request;
  };
  std::optional<running_command> command_;
  std::set<object_id> pending_;  // the VMs whose changes wait for a start
  std::uint64_t progress_ms_ = 0;
  std::size_t done_ = 0;
  std::size_t total_ = 0;
  std::string waits_for_;
  std::optional<error> failure_;
};

}  // namespace blixard::cli
