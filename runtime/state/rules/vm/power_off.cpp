// See power_off.hpp.
#include "runtime/state/rules/vm/power_off.hpp"

#include <algorithm>
#include <set>
#include <string_view>
#include <utility>
#include <vector>

#include "messages/domain/levels.hpp"
#include "messages/domain/vm_stops.hpp"
#include "messages/domain/vm_suspension.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/rules/cluster/maintenance.hpp"
#include "runtime/state/tables/dry_run.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

constexpr int progress_names_max = 20;

bool is_meant_to_run(const pb::Vm& vm) {
  return vm.desired() == pb::DESIRED_RUNNING || vm.desired() == pb::DESIRED_PAUSED;
}

bool may_have_guest(const fleet& all, const pb::Vm& vm) {
  if (is_meant_to_run(vm)) return true;
  if (!all.is_present(node_id{vm.node()})) return false;
  return vm.has_suspension() ? !is_suspended(vm) : vm.phase() != pb::PHASE_STOPPED;
}

/// Returns the VMs that pass the test, highest priority first.
template <class Test>
std::vector<vm_ptr> vms_by_priority(const fleet& all, const Test& test) {
  std::vector<vm_ptr> out;
  all.vms().for_each([&](const vm_item& i) {
    if (test(*i.vm)) out.push_back(i.vm);
  });
  std::ranges::sort(out, {}, [](const vm_ptr& vm) { return pending_position::of(*vm); });
  return out;
}

errc vm_action_result(const command_context& w, const pb::Vm& vm, pb::VmActionKind what) {
  pb::Command c;
  c.mutable_vm_action()->set_tenant(vm.spec().tenant());
  c.mutable_vm_action()->set_name(vm.spec().name());
  c.mutable_vm_action()->set_action(what);
  return static_cast<errc>(apply_nested_command(w, c).error());
}

bool try_vm_action(const command_context& w, const pb::Vm& vm, pb::VmActionKind what) {
  return vm_action_result(w, vm, what) == errc::ok;
}

template <class Test>
void mark_nodes_for_power_off(fleet& all, const Test& is_planned) {
  std::vector<pb::Node> changed;
  all.inventory().nodes.for_each([&](const node_usage& n) {
    const auto mark = is_planned(*n.info) ? pb::Node::PLANNED : pb::Node::NOT_PLANNED;
    if (n.info->power_off() != mark) changed.emplace_back(*n.info).set_power_off(mark);
  });
  for (auto& node : changed) all.put_node(std::move(node));
}

void stop_until_power_on(const command_context& w, const pb::Vm& vm) {
  // A marked VM that runs again could not be suspended.
  const bool suspends =
      vm.spec().on_host_stop() == pb::HOST_STOP_SUSPEND && !vm.has_after_power_on();
  // A guest that is being resumed can be neither suspended nor stopped. A later command stops it.
  const bool is_stopping = (suspends && try_vm_action(w, vm, pb::VM_SUSPEND)) ||
                           try_vm_action(w, vm, pb::VM_STOP) ||
                           (vm.has_suspension() && try_vm_action(w, vm, pb::VM_SUSPEND));
  if (!is_stopping) return;
  pb::Vm next = *w.vms_and_nodes.vm(vm_id{vm.id()});
  // A job that has failed for good does not run again.
  const bool has_ended =
      vm.phase() == pb::PHASE_FAILED && vm.spec().restart().when() == pb::RESTART_NEVER;
  if (!has_ended) next.set_after_power_on(vm.desired());
  w.vms_and_nodes.put_vm(std::move(next));
}

void stop_next_vms(const command_context& w, pb::Answer& answer) {
  const auto& all = w.vms_and_nodes;
  const auto guests = vms_by_priority(
      all, [&](const pb::Vm& vm) { return !vm.has_test() && may_have_guest(all, vm); });
  std::set<std::pair<std::string_view, std::string_view>> needed;
  for (const auto& vm : guests)
    for (const auto& name : vm->spec().after()) needed.emplace(vm->spec().tenant(), name);
  auto& progress = *answer.mutable_power_off();
  const auto add_name = [](auto& names, const pb::Vm& vm) {
    if (names.size() < progress_names_max)
      *names.Add() = tenant_or_default({}) == vm.spec().tenant()
                         ? vm.spec().name()
                         : vm.spec().tenant() + "/" + vm.spec().name();
  };
  all.vms().for_each([&](const vm_item& i) {
    if (!i.vm->has_after_power_on() || may_have_guest(all, *i.vm)) return;
    progress.set_stopped(progress.stopped() + 1);
    if (was_killed(i.vm->why())) add_name(*progress.mutable_killed_names(), *i.vm);
  });
  for (const auto& vm : guests) {
    if (is_meant_to_run(*vm) && needed.contains({vm->spec().tenant(), vm->spec().name()})) {
      progress.set_waiting(progress.waiting() + 1);
      continue;
    }
    if (is_meant_to_run(*vm)) stop_until_power_on(w, *vm);
    progress.set_stopping(progress.stopping() + 1);
    add_name(*progress.mutable_stopping_names(), *vm);
  }
}

void let_wait_for_node(const command_context& w, pb::Vm& vm) {
  // A guest that is still shutting down is started on its own node afterwards.
  if (!may_have_guest(w.vms_and_nodes, vm)) {
    if (vm.node() != 0) leave_files(vm, false);
    vm.set_node(0);
    enter_phase(vm, w.now(), pb::PHASE_PENDING);
  }
  vm.set_generation(vm.generation() + 1);
  emit_event(vm, w.now(), reason::TOLD_TO_START);
}

/// A VM that no node can take yet waits for one, as it would after a power failure.
void start_after_power_on(const command_context& w, const pb::Vm& vm) {
  const bool is_at_rest = !is_meant_to_run(vm) && vm.desired() != pb::DESIRED_DELETED;
  const auto result = is_at_rest ? vm_action_result(w, vm, pb::VM_START) : errc::conflict;
  const bool waits = result == errc::unplaceable && !vm.has_suspension();
  pb::Vm next = *w.vms_and_nodes.vm(vm_id{vm.id()});
  if (waits) let_wait_for_node(w, next);
  if (waits || result == errc::ok) next.set_desired(vm.after_power_on());
  next.clear_after_power_on();
  w.vms_and_nodes.put_vm(std::move(next));
}

/// A suspended VM can only resume on its own node. Both stay marked until that node is back.
void end_power_off(const command_context& w, pb::Answer& answer) {
  auto& progress = *answer.mutable_power_off();
  std::set<std::uint64_t> awaited;
  const auto is_marked = [](const pb::Vm& vm) { return vm.has_after_power_on(); };
  for (const auto& vm : vms_by_priority(w.vms_and_nodes, is_marked)) {
    if (vm->has_suspension() && !w.vms_and_nodes.is_present(node_id{vm->node()})) {
      awaited.insert(vm->node());
      continue;
    }
    start_after_power_on(w, *vm);
    progress.set_started(progress.started() + 1);
  }
  mark_nodes_for_power_off(w.vms_and_nodes,
                           [&](const pb::Node& node) { return awaited.contains(node.id()); });
}

void plan_power_off(const command_context& w, const pb::PowerOff& request, pb::Answer& answer) {
  if (request.cancel()) return end_power_off(w, answer);
  if (const auto* m = last_maintenance(w.tables); m && m->status() == pb::Maintenance::RUNNING)
    return refuse(answer, errc::invalid_state, "the hosts are being maintained",
                  "wait for that, or cancel it; see `task list`");
  mark_nodes_for_power_off(w.vms_and_nodes, [](const pb::Node& node) {
    return is_healthy(node) || node.power_off() == pb::Node::PLANNED;
  });
  stop_next_vms(w, answer);
}

void continue_power_off(const command_context& w, const pb::Empty& /*none*/, pb::Answer& answer) {
  if (!is_power_off_planned(w.vms_and_nodes.inventory()))
    return refuse(answer, errc::cancelled, "the power-off was cancelled");
  stop_next_vms(w, answer);
}

void power_on_vms(const command_context& w, const pb::Empty& /*none*/, pb::Answer& answer) {
  if (power_on_state_of(w.vms_and_nodes.inventory()) == power_on_state::not_begun)
    return refuse(answer, errc::conflict, "the hosts have not been off");
  end_power_off(w, answer);
}

}  // namespace

void start_when_possible(const command_context& w, pb::Vm vm) {
  let_wait_for_node(w, vm);
  vm.set_desired(pb::DESIRED_RUNNING);
  w.vms_and_nodes.put_vm(std::move(vm));
}

bool is_power_off_planned(const inventory& in) {
  bool out = false;
  in.nodes.for_each([&](const node_usage& n) {
    out = out || (n.info->power_off() != pb::Node::NOT_PLANNED && is_healthy(*n.info));
  });
  return out;
}

void refuse_start_during_power_off(const machine::tables& t, const pb::Command& c,
                                   pb::Answer& answer) {
  if ((c.has_vm_create() || c.has_vm_action()) && answer.has_vm() && is_meant_to_run(answer.vm()) &&
      is_power_off_planned(t.vms_and_nodes.inventory()))
    refuse(answer, errc::unplaceable, "it is not started, because a power-off is planned",
           "try again after the power-on, or run `cluster power-off --cancel`");
}

power_on_state power_on_state_of(const inventory& in) {
  int restarted = 0;
  int not_restarted = 0;
  int still_up = 0;
  in.nodes.for_each([&](const node_usage& n) {
    const bool is_planned = n.info->power_off() == pb::Node::PLANNED && !n.info->removed();
    restarted += n.info->power_off() == pb::Node::RESTARTED ? 1 : 0;
    not_restarted += is_planned ? 1 : 0;
    still_up += is_planned && is_healthy(*n.info) ? 1 : 0;
  });
  if (restarted <= still_up) return power_on_state::not_begun;
  return not_restarted == 0 ? power_on_state::complete : power_on_state::partial;
}

const rule_set& power_off_rules() {
  using c = pb::Command;
  static const rule_set all{
      .commands = {{c::kPowerOffFieldNumber, host_shutdown_level, proposer::client,
                    size_check::not_needed, replica_effect::run, data_flow::none,
                    needs::admin_of_all, run<&c::power_off, plan_power_off>},
                   {c::kPowerOffNextFieldNumber, host_shutdown_level, proposer::client,
                    size_check::not_needed, replica_effect::run, data_flow::none,
                    needs::admin_of_all, run<&c::power_off_next, continue_power_off>},
                   {c::kPowerOnFieldNumber, host_shutdown_level, proposer::node,
                    size_check::not_needed, replica_effect::run, data_flow::none, needs::nodes_only,
                    run<&c::power_on, power_on_vms>}}};
  return all;
}

}  // namespace blixard::state
