// Carries out a plan, stage by stage. After a failure it continues with the steps that do not
// depend on it (failed_steps.hpp). Pure.
//
// It keeps no record of its progress: the next plan begins where this one has ended.
#pragma once

#include <deque>
#include <map>
#include <optional>
#include <set>
#include <vector>

#include "runtime/cli/commands/stacks/failed_steps.hpp"
#include "runtime/cli/commands/stacks/plan.hpp"

namespace blixard::cli {

/// Finishes with an empty result or an error.
class plan_runner final : public procedure {
 public:
  static constexpr std::size_t parallel_max = 64;

  static constexpr int failures_max = 100;

  /// The steps that wait fail when none has finished for `patience_ms`. Without that, they have 15
  /// minutes and the time that a guest may take to shut down. The runner records the outcomes in
  /// `summary`. The arguments must outlive it.
  plan_runner(const stack_plan& plan, pb::Plan& summary, failed_steps& failed,
              std::optional<std::uint32_t> patience_ms);

  /// Records a failure. Before start(), this leaves out all steps of the object.
  void fail(const plan_step& step, error why);
  void leave_out(const plan_step& step, pb::Plan::Change::Outcome how);

  task::step start(task_clock now) override;
  task::step on_reply(const reply& r, task_clock now, std::size_t which) override;
  task::step on_timer(task_clock now) override;
  [[nodiscard]] std::string background_hint() const override;

 private:
  /// Like fail(), for a message that already names the object.
  void record_failure(const plan_step& step, error why);
  [[nodiscard]] task::step proceed(task_clock now);
  void send(const plan_step& step, task_clock now, task::step& out);
  [[nodiscard]] task::step forward(task::step inner, task_clock now);
  void on_result(const plan_step& step, const command_result& r, task_clock now);
  [[nodiscard]] const plan_step* next_step(bool is_idle, std::uint64_t now_ms);
  [[nodiscard]] task::step finish();

  const stack_plan& plan_;
  pb::Plan& summary_;
  failed_steps& failed_;
  std::map<object_id, pb::Plan::Change*> changes_;
  plan_phase phase_ = plan_phase::adopt;
  bool has_given_up_ = false;  // the cluster does not answer, or too much has failed
  const std::optional<std::uint32_t> patience_ms_;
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
  std::optional<error> failure_;  // the first
};

}  // namespace blixard::cli
