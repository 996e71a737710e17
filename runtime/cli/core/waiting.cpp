#include "runtime/cli/core/waiting.hpp"

#include <algorithm>
#include <optional>
#include <utility>

#include "messages/domain/vm_suspension.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/node_job.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/cli/core/suspension.hpp"
#include "runtime/cli/core/tenant_names.hpp"

namespace blixard::cli {
namespace {

/// Waits for one VM after the other. That costs no time, because the VMs progress in parallel.
class vm_follower final : public procedure {
 public:
  vm_follower(const procedure_plan& plan, command_result applied, std::string phase)
      : inv_(plan.inv), phase_(std::move(phase)), applied_(std::move(applied)) {
    vms_ = applied_.each ? *applied_.each : std::vector{applied_};
    if (!applied_.each)  // `vm undelete --as` renames the VM
      vms_.front().about = inv_.value("--as").value_or(std::string(inv_.arg(0)));
    std::uint32_t shutdown_ms = 0;
    for (const auto& one : vms_)
      if (one.answer) shutdown_ms = std::max(shutdown_ms, shutdown_allowance_ms(one.answer->vm()));
    limit_ms_ = inv_.has("--timeout") ? plan.timeout_ms : default_limit_ms + shutdown_ms;
  }

  task::step start(task_clock now) override {
    deadline_ = deadline{now, limit_ms_, inv_};
    return wait_for_next(now);
  }
  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    // A failed suspend or resume is not tried again, so waiting longer is useless.
    const auto got = result_of(r);
    if (got.answer && (phase_ == suspended_phase || should_be_suspended(got.answer->vm())))
      if (const auto failure = suspension_failure(got.answer->vm(), vms_[next_].index))
        return forward_step(finish_with(*failure), now);
    return forward_step(wait_->on_reply(r, now), now);
  }
  task::step on_timer(task_clock now) override { return forward_step(wait_->on_timer(now), now); }
  [[nodiscard]] std::string background_hint() const override {
    return "the command was applied: `vm list` shows the state of the VMs";
  }

 private:
  static constexpr std::uint32_t default_limit_ms = 60'000;
  static constexpr std::uint32_t last_chance_ms = 100;

  task::step wait_for_next(task_clock now) {
    if (next_ == vms_.size()) return finish_with(combined_result());
    const auto& vm = vms_[next_].about;
    const std::string own_tenant{tenant_in(vm)};
    const auto left_ms = std::max(deadline_.left_ms(now), last_chance_ms);
    auto wait = parse_command(
        std::vector<std::string>{"wait", "vm", "--for", phase_, "--tenant",
                                 own_tenant.empty() ? build::tenant_of(inv_) : own_tenant,
                                 "--timeout", std::to_string(left_ms) + "ms", "--", vm});
    if (!wait) return finish_with(wait.error());
    wait_.emplace(std::move(*wait), operation_id{}, left_ms, caller::program);
    return forward_step(wait_->start(now), now);
  }

  task::step forward_step(task::step s, task_clock now) {
    if (s.what != task::step::kind::finish) return s;
    auto& vm = vms_[next_++];
    vm.failure = std::move(s.result->failure);
    if (vm.ok())
      deadline_.on_progress(now);
    else
      vm.failure.message = "the command was applied, but " + vm.failure.message;
    if (s.result->answer && s.result->answer->has_vm()) {
      auto now_shown = std::make_shared<pb::Answer>(*s.result->answer);
      if (vm.answer && vm.answer->has_rescue()) {
        *now_shown->mutable_rescue() = vm.answer->rescue();
        *now_shown->mutable_warnings() = vm.answer->warnings();
      }
      vm.answer = std::move(now_shown);
    }
    return wait_for_next(now);
  }

  command_result combined_result() {
    if (!applied_.each) {
      vms_.front().about.clear();
      return std::move(vms_.front());
    }
    auto all = result_of_each(std::move(vms_));
    applied_.failure = std::move(all.failure);
    applied_.each = std::move(all.each);
    return std::move(applied_);
  }

  const invocation inv_;
  const std::string phase_;
  command_result applied_;
  std::vector<command_result> vms_;
  std::size_t next_ = 0;
  std::uint32_t limit_ms_ = 0;
  deadline deadline_;
  std::optional<task> wait_;
};

class object_follower final : public procedure {
 public:
  object_follower(const procedure_plan& plan, log_index begun, progress_fn progress)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms), begun_(begun), progress_(progress) {}

  task::step start(task_clock now) override {
    deadline_ = deadline{now, timeout_ms_};
    return on_timer(now);
  }
  task::step on_timer(task_clock /*now*/) override {
    std::vector<std::string> words{std::string{inv_.spec->group}, "show", inv_.args[0]};
    if (const auto given = inv_.value("--tenant")) words.push_back("--tenant=" + *given);
    return send_one(parse_command(words).and_then(
        [](const invocation& show) { return show.spec->build(show, {}); }));
  }
  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    auto got = result_of(r);
    failures_ = got.ok() ? 0 : failures_ + 1;
    const bool may_pass = is_transient_failure(got) || got.failure.code == errc::no_leader;
    if (!got.ok() && (!may_pass || failures_ > failures_max)) return finish_with(std::move(got));
    if (got.ok()) {
      auto doing = progress_(*got.answer, begun_);
      if (!doing) return finish_with(doing.error());
      got.index = begun_;
      if (doing->empty()) return finish_with(std::move(got));
      doing_ = std::move(*doing);
    }
    if (inv_.has("--timeout") && deadline_.passed(now))
      return finish_with(make_error(errc::timeout, "timed out: " + doing_, background_hint()));
    return {.what = task::step::kind::wait, .wait_ms = poll_ms, .progress = doing_};
  }
  [[nodiscard]] std::string background_hint() const override {
    return "the work continues: `" + std::string{inv_.spec->group} + " show` shows its progress";
  }

 private:
  static constexpr std::uint32_t poll_ms = 300;
  static constexpr int failures_max = 100;  // in a row

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  const log_index begun_;
  const progress_fn progress_;
  deadline deadline_;
  std::string doing_;
  int failures_ = 0;
};

}  // namespace

std::vector<flag_spec> with_wait_flags(const command_spec& c) {
  const auto work = c.declares.wait.work;
  std::vector<flag_spec> out{c.flags.begin(), c.flags.end()};
  const auto add = [&](std::string_view name, std::string_view help) {
    // The API has --no-wait if the command declares the result that it then has.
    const bool is_in_api = name == "--no-wait" && c.starts_task();
    if (std::ranges::count(out, name, &flag_spec::name) == 0)
      out.push_back({.name = name,
                     .help = help,
                     .offered = is_in_api ? offered_in::calls : offered_in::terminals});
  };
  add("--wait", work == long_work::returns ? "wait until the work is done"
                : work == long_work::waits
                    ? "wait until the work is done; this is the default"
                    : "wait until the work is done; this is the default on a terminal");
  add("--no-wait", work == long_work::returns ? "return at once; this is the default"
                                              : "return once the work has started");
  return out;
}

std::unique_ptr<procedure> follow_vms(const procedure_plan& plan, const command_result& applied) {
  auto phase = plan.inv.value("--wait").value_or("");
  if (phase.empty())
    phase = plan.inv.has("--stopped") ? "stopped" : plan.inv.spec->declares.wait.phase;
  if (phase.empty()) return nullptr;
  return std::make_unique<vm_follower>(plan, applied, std::move(phase));
}

std::unique_ptr<procedure> follow_object(const procedure_plan& plan, const command_result& applied,
                                         progress_fn progress) {
  return std::make_unique<object_follower>(plan, applied.index, progress);
}

}  // namespace blixard::cli
