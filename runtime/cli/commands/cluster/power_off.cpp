// See power_off.hpp. The cluster decides the order (runtime/state/rules/vm/power_off.hpp).
#include "runtime/cli/commands/cluster/power_off.hpp"

#include <array>
#include <utility>

#include "messages/domain/levels.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/task_follower.hpp"

namespace blixard::cli {
namespace {

constexpr std::array power_off_flags{
    flag_spec{.name = "--cancel", .help = "start the VMs again without powering the hosts off"},
    yes};

build::result power_off_request(const invocation& i, const request_context& c) {
  pb::WorkflowStart start;
  start.mutable_power_off();
  if (!i.has("--cancel")) return workflow_request(start, c);
  pb::Command command;
  command.mutable_power_off()->set_cancel(true);
  return build::propose(frame_kind::command, command, c);
}

std::string vm_count_text(std::uint32_t n) { return std::to_string(n) + (n == 1 ? " VM" : " VMs"); }

std::string listed_names(const google::protobuf::RepeatedPtrField<std::string>& names) {
  name_list out;
  for (const auto& name : names) out.add(name);
  return out.text();
}

class power_off_procedure final : public workflow_procedure {
 public:
  using workflow_procedure::workflow_procedure;

 private:
  task::step on_success(task_clock /*now*/) override {
    pb::Answer answer;
    for (const auto& step : follower_.seen().steps())
      (void)answer.mutable_power_off()->ParseFromString(step.progress());
    return finish_with_answer(std::move(answer));
  }
};

std::unique_ptr<procedure> make_power_off(const procedure_plan& plan) {
  return plan.inv.has("--cancel") ? nullptr : std::make_unique<power_off_procedure>(plan);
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
      contract::log_entry(stops("All VMs stop, and start again only after the hosts have been off. "
                                "Running rollbacks, site restores and similar tasks are cancelled.")
                              .unless("--cancel")
                              .asked(asking::by_name),
                          "PowerOff|StartedTask")
          .waits()
          .needs(workflows_level, "--cancel"),
      action::request,
      power_off_request,
      make_power_off};
}

view power_off_view() { return {pb::Answer::kPowerOffFieldNumber, power_off_text, power_off_json}; }

}  // namespace blixard::cli
