// See dry_run.hpp.
#include "runtime/state/tables/dry_run.hpp"

#include <algorithm>
#include <map>
#include <type_traits>
#include <utility>
#include <vector>

#include "messages/domain/principal.hpp"
#include "messages/proto.hpp"
#include "runtime/model/setting_warnings.hpp"

namespace blixard::state {
namespace {

/// Sends the report that the VM's node will send once the guest has ended.
void report_guest_ended(machine::tables& copy, const pb::Vm& vm, std::int64_t time_ms) {
  if (vm.node() == 0 || (vm.phase() != pb::PHASE_STOPPING && vm.phase() != pb::PHASE_DELETING))
    return;
  pb::Command command;
  command.set_time_ms(time_ms);
  command.mutable_vm_report()->set_node(vm.node());
  auto& report = *command.mutable_vm_report()->add_vms();
  report.set_vm(vm.id());
  report.set_generation(vm.generation());
  report.set_phase(pb::PHASE_STOPPED);
  report.set_backend(vm.backend());
  report.set_gone(vm.phase() == pb::PHASE_DELETING);
  (void)try_command(copy, principal::of_node(node_id{vm.node()}).signs(std::move(command)));
}

/// Lets a deletion that the trash cannot keep bypass it. Returns true if it does.
bool bypass_trash_if_needed(const machine::tables& copy, pb::Command& command) {
  if (command.vm_action().action() != pb::VM_DELETE) return false;
  auto& how = *command.mutable_vm_action();
  const auto vm = copy.vms_and_nodes.vm(tenant_or_default(how.tenant()), how.name());
  if (!vm || how.keep_disks() || why_trash_cannot_keep(copy, *vm).empty()) return false;
  how.set_now(true);
  return true;
}

/// An earlier command of the dry run that has put a VM into the trash.
struct tried_deletion {
  int position;       // of its result
  pb::Command purge;  // takes the VM out again
};

tried_deletion deletion_of(const pb::Vm& vm, pb::Command command, int position) {
  auto& which = *command.mutable_trash_delete();
  which.set_tenant(vm.spec().tenant());
  which.set_name(vm.spec().name());
  which.set_vm(vm.id());
  command.clear_stack();
  command.clear_if_revision();
  return {position, std::move(command)};
}

/// Returns the deletions that must bypass the trash so that the command finds room: if possible
/// only one, and preferably that of the VM that it replaces. Returns none if that does not help.
std::vector<tried_deletion> deletions_in_the_way(const machine::tables& copy,
                                                 const pb::Command& command,
                                                 std::vector<tried_deletion> all) {
  constexpr std::size_t candidates_max = 64;
  const auto is_enough = [&](std::span<const tried_deletion> some) {
    const auto tried = scratch_tables(copy);
    for (const auto& one : some) (void)try_command(*tried, one.purge);
    return try_command(*tried, command).error() == 0;
  };
  std::ranges::stable_partition(all, [&](const tried_deletion& one) {
    return one.purge.trash_delete().name() == command.vm_create().spec().name();
  });
  all.resize(std::min(all.size(), candidates_max));
  for (const auto& one : all)
    if (is_enough({&one, 1})) return {one};
  if (all.size() < 2 || !is_enough(all)) return {};
  for (auto i = all.size(); i-- > 0;) {
    auto fewer = all;
    fewer.erase(fewer.begin() + static_cast<std::ptrdiff_t>(i));
    if (is_enough(fewer)) all = std::move(fewer);
  }
  return all;
}

/// Applies the command, if necessary without the VMs in the trash that are in its way.
pb::Answer try_with_room(machine::tables& copy, const pb::Command& command,
                         std::vector<tried_deletion>& deletions, pb::TrialResults& results) {
  auto answer = try_command(copy, command);
  if (static_cast<errc>(answer.error()) != errc::unplaceable || deletions.empty()) return answer;
  const auto in_the_way = deletions_in_the_way(copy, command, deletions);
  for (const auto& one : in_the_way) {
    (void)try_command(copy, one.purge);
    results.mutable_items(one.position)->set_loses_data(true);
    std::erase_if(deletions, [&](const auto& other) { return other.position == one.position; });
  }
  return in_the_way.empty() ? answer : try_command(copy, command);
}

pb::Answer warnings_in(const pb::Answer& answer) {
  auto out = answer.has_rules() || answer.has_policies() ? answer : pb::Answer{};
  *out.mutable_warnings() = answer.warnings();
  if (answer.has_vm() && answer.vm().desired() != pb::DESIRED_DELETED)
    for (auto& text : model::setting_warnings(answer.vm())) out.add_warnings(std::move(text));
  return out;
}

/// Returns what the `vm migrate` command would do, or why it would be refused.
pb::MovePlan tried_migration(const machine::tables& t, const pb::Command& command) {
  pb::MovePlan refused;
  refused.set_to(command.vm_move().to());
  refused.set_refusal(try_command(*scratch_tables(t), command).message());
  if (!refused.refusal().empty()) return refused;
  pb::Query query;
  *query.mutable_who() = command.who();
  *query.mutable_move_plan() = command.vm_move();
  pb::Answer planned;
  t.answer(query, planned);
  return planned.move_plan();
}

pb::MigrationPreview migration_preview(const machine::tables& t, pb::Command command) {
  constexpr int targets_max = 100;
  pb::MigrationPreview out;
  if (auto plan = tried_migration(t, command); plan.refusal().empty() && plan.to() != plan.from())
    *out.mutable_plan() = std::move(plan);
  auto& request = *command.mutable_vm_move();
  const auto vm = t.vms_and_nodes.vm(tenant_or_default(request.tenant()), request.name());
  if (!vm) return out;
  request.clear_anywhere();
  t.vms_and_nodes.inventory().nodes.for_each_from(node_id{}, [&](const node_usage& n) {
    if (n.id.value() == vm->node() || n.info->removed()) return true;
    out.set_truncated(out.targets_size() == targets_max);
    request.set_to(n.id.value());
    if (!out.truncated()) *out.add_targets() = tried_migration(t, command);
    return !out.truncated();
  });
  return out;
}

}  // namespace

pb::Answer try_command(machine::tables& copy, const pb::Command& command) {
  applied_result result;
  copy.apply({.term = copy.applied_term, .index = copy.applied.next(), .data = to_slice(command)},
             result);
  if (command.has_workflow_start())
    for (const auto& task : result.answer->tasks().items()) assume_workflow(copy, task.id());
  return std::move(*result.answer);
}

pb::Answer try_commands(machine::tables& copy, std::span<const pb::Command> commands) {
  pb::Answer out;
  auto& results = *out.mutable_trials();
  std::map<int, pb::Answer> rules;
  std::vector<tried_deletion> deletions;
  const auto vms = copy.vms_and_nodes.vms();  // some may be stopping, or being deleted, already
  const auto& phases = copy.vms_and_nodes.inventory().sums.vms;
  if (!commands.empty() && phases[pb::PHASE_STOPPING] + phases[pb::PHASE_DELETING] != 0)
    vms.for_each([&](const vm_item& i) { report_guest_ended(copy, *i.vm, commands[0].time_ms()); });
  for (auto command : commands) {
    const bool loses_data = bypass_trash_if_needed(copy, command);
    auto answer = try_with_room(copy, command, deletions, results);
    refuse_start_during_power_off(copy, command, answer);
    if (command.has_backup_return()) {
      results.add_items()->set_answer(answer.SerializeAsString());
      continue;
    }
    if (answer.error() != 0) {
      out.set_error(answer.error());
      out.set_message(answer.message());
      out.set_hint(answer.hint());
      if (answer.has_details()) *out.mutable_details() = answer.details();
      out.set_has_other_revision(answer.has_other_revision());
      return out;
    }
    if (answer.vm().has_trashing() && !answer.vm().disks().empty())
      deletions.push_back(deletion_of(answer.vm(), command, results.items_size()));
    auto& result = *results.add_items();
    result.set_loses_data(loses_data);
    result.set_node(answer.vm().node());
    auto shown = warnings_in(answer);
    if (shown.has_rules())
      rules.emplace(results.items_size() - 1, std::move(shown));
    else
      result.set_answer(shown.SerializeAsString());
    report_guest_ended(copy, answer.vm(), command.time_ms());
  }
  for (auto& [at, shown] : rules) {  // the VMs that they match come after them
    for (auto& rule : *shown.mutable_rules()->mutable_items())
      show_rule_warning(copy, copy.caller_permissions, rule);
    results.mutable_items(at)->set_answer(shown.SerializeAsString());
  }
  return out;
}

std::unique_ptr<machine::tables> scratch_tables(const machine::tables& t) {
  auto out = std::make_unique<machine::tables>();
  out->applied = t.applied;
  out->applied_term = t.applied_term;
  out->next_vm_id = t.next_vm_id;
  out->time_ms = t.time_ms;
  out->who = t.who;
  out->caller_permissions = t.caller_permissions;
  const auto copy = [&]<class Table>(const Table& table) {
    if constexpr (!std::is_same_v<Table, key_table> && !std::is_same_v<Table, session_table> &&
                  !std::is_same_v<Table, event_table>)
      std::get<Table>(out->all) = table;
  };
  std::apply([&](const auto&... table) { (copy(table), ...); }, t.all);
  out->vms_and_nodes.begin(t.applied, nullptr);
  return out;
}

machine machine::scratch_copy() const {
  machine out;
  out.t_ = scratch_tables(*t_);
  return out;
}

pb::Answer machine::dry_run(const pb::Command& command) && {
  if (command.has_node_retire()) return losses_of_forced_removal(*t_, command);
  const auto index = t_->applied;
  const auto before = scratch_tables(*t_);
  auto out = try_command(*t_, command);
  // After any other error, the caller may not be allowed to know about the VM.
  if (const auto code = static_cast<errc>(out.error());
      command.has_vm_move() &&
      (out.error() == 0 || code == errc::unplaceable || code == errc::invalid_state))
    *out.mutable_migration() = migration_preview(*before, command);
  if (out.error() == 0)
    *out.mutable_consequences() = consequences_between(*before, *t_, command.who(), out);
  out.set_index(index.value());
  return out;
}

pb::Answer machine::dry_run(const std::vector<pb::Command>& commands) && {
  const auto index = t_->applied;
  const auto before = scratch_tables(*t_);
  auto out = try_commands(*t_, commands);
  if (out.error() == 0 && !commands.empty())
    *out.mutable_consequences() = consequences_between(*before, *t_, commands[0].who(), out);
  out.set_index(index.value());
  return out;
}

}  // namespace blixard::state
