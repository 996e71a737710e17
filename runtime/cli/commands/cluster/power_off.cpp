// See power_off.hpp. The cluster decides the order (runtime/state/rules/vm/power_off.hpp).
#include "runtime/cli/commands/cluster/power_off.hpp"

#include <array>
#include <utility>

#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/node_job.hpp"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {
namespace {

constexpr std::array power_off_flags{
    flag_spec{.name = "--cancel", .help = "start the VMs again without powering the hosts off"},
    yes};

build::result power_off_request(const invocation& i, const request_context& c) {
  pb::Command command;
  command.mutable_power_off()->set_cancel(i.has("--cancel"));
  return build::propose(frame_kind::command, command, c);
}

std::string vm_count_text(std::uint32_t n) { return std::to_string(n) + (n == 1 ? " VM" : " VMs"); }

std::string listed_names(const google::protobuf::RepeatedPtrField<std::string>& names) {
  name_list out;
  for (const auto& name : names) out.add(name);
  return out.text();
}

class power_off_procedure final : public procedure {
 public:
  explicit power_off_procedure(const procedure_plan& plan)
      : inv_(plan.inv),
        op_(plan.op),
        timeout_ms_(plan.timeout_ms),
        asks_(plan.who == caller::person && !plan.inv.has("--yes") && !plan.inv.has("--cancel")) {}

  task::step start(task_clock now) override {
    if (asks_) return {.what = task::step::kind::ask, .question = "Shut down all VMs?"};
    return on_confirmation(true, now);
  }

  task::step on_confirmation(bool yes_given, task_clock now) override {
    if (!yes_given) return finish_with(make_error(errc::cancelled, "nothing was changed"));
    deadline_ = deadline{now, timeout_ms_};
    return send_one(power_off_request(inv_, {now.wall_ms, op_.client, op_.seq, timeout_ms_}));
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    auto got = result_of(r);
    failures_ = got.ok() ? 0 : failures_ + 1;
    const bool may_retry = has_begun_ && is_transient_failure(got) && failures_ <= failures_max;
    if (!got.ok() && !may_retry) return finish_with(std::move(got));
    has_begun_ = true;
    if (got.ok()) {
      const auto& p = got.answer->power_off();
      if (p.stopping() + p.waiting() == 0) return finish_with(std::move(got));
      progress_ = vm_count_text(p.stopped()) + " stopped, " + std::to_string(p.waiting()) +
                  " waiting; stopping " + listed_names(p.stopping_names());
    }
    if (inv_.has("--timeout") && deadline_.passed(now))
      return finish_with(
          make_error(errc::timeout, "timed out with " + progress_, background_hint()));
    return {.what = task::step::kind::wait, .wait_ms = pause_ms, .progress = progress_};
  }

  task::step on_timer(task_clock now) override {
    pb::Command command;
    command.mutable_power_off_next();
    return send_one(build::propose(frame_kind::command, command,
                                   {.now_ms = now.wall_ms, .timeout_ms = step_timeout_ms}));
  }

  [[nodiscard]] std::string background_hint() const override {
    return has_begun_ ? "run the command again to continue; `cluster power-off --cancel` starts "
                        "the VMs again"
                      : "";
  }

 private:
  static constexpr std::uint32_t pause_ms = 500;
  static constexpr std::uint32_t step_timeout_ms = 10'000;
  static constexpr int failures_max = 20;

  const invocation inv_;
  const operation_id op_;
  const std::uint32_t timeout_ms_;
  const bool asks_;
  deadline deadline_;
  bool has_begun_ = false;
  int failures_ = 0;
  std::string progress_;
};

std::unique_ptr<procedure> make_power_off(const procedure_plan& plan) {
  return std::make_unique<power_off_procedure>(plan);
}

std::string power_off_text(const command_result& r, const invocation& inv,
                           std::size_t /*columns*/) {
  const auto& p = r.answer->power_off();
  if (inv.has("--cancel"))
    return "no power-off is planned now; starting " + vm_count_text(p.started()) + "\n";
  const auto killed = p.killed_names().empty()
                          ? ""
                          : "warning: these guests did not shut down, and were killed: " +
                                listed_names(p.killed_names()) + "\n";
  return killed + "it is safe to power the hosts off; " + vm_count_text(p.stopped()) +
         " will start again at power-on\n";
}

json power_off_json(const command_result& r, const invocation* /*inv*/) {
  const auto& p = r.answer->power_off();
  return {{"stopped", p.stopped()},
          {"started", p.started()},
          {"killed", std::vector(p.killed_names().begin(), p.killed_names().end())}};
}

}  // namespace

command_spec cluster_power_off_command() {
  return {
      "cluster",
      "power-off",
      no_args,
      power_off_flags,
      "stop all VMs in reverse start order, until the hosts have been off",
      "cluster power-off --yes",
      contract::log_entry(stops("All VMs stop, and start again only after the hosts have been off.")
                              .unless("--cancel")
                              .asked(asking::by_name),
                          "PowerOff"),
      action::request,
      power_off_request,
      make_power_off};
}

view power_off_view() { return {pb::Answer::kPowerOffFieldNumber, power_off_text, power_off_json}; }

}  // namespace blixard::cli
