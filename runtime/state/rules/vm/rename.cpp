// See rename.hpp.
#include "runtime/state/rules/vm/rename.hpp"

#include <algorithm>
#include <string>
#include <vector>

#include "messages/domain/levels.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/state/core/history.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/rules/cluster/revisions.hpp"
#include "runtime/state/rules/data/disks.hpp"
#include "runtime/state/rules/data/policies.hpp"
#include "runtime/state/rules/data/restores.hpp"
#include "runtime/state/rules/vm/allowed.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/rules/vm/start_after.hpp"

namespace blixard::state {
namespace {

/// Replaces a name in a list, which keeps at most one of the new name. Returns false if the list
/// does not have it.
bool rename_in(google::protobuf::RepeatedPtrField<std::string>& names, const std::string& from,
               const std::string& to) {
  if (std::ranges::count(names, from) == 0) return false;
  names.erase(std::remove(names.begin(), names.end(), to), names.end());
  std::replace(names.begin(), names.end(), from, to);
  return true;
}

/// A task names its VM, and would not find it again.
bool check_no_task(const command_context& w, const pb::Vm& vm, pb::Answer& answer) {
  bool is_busy = false;
  std::get<task_table>(w.tables.all).items().for_each([&](const task_table::item& i) {
    const pb::Task& task = *i.message;
    is_busy = is_busy || (task.vm() == vm.spec().name() && task.tenant() == vm.spec().tenant());
  });
  if (is_busy)
    refuse(answer, errc::invalid_state, vm_label(vm) + " has a task in progress",
           "try again when it has finished; see `task list`");
  return !is_busy;
}

bool check_new_vm_name(const command_context& w, const pb::Vm& vm, const pb::VmSpec& renamed,
                       pb::Answer& answer) {
  const auto& name = renamed.name();
  if (!is_dns_label(name)) {
    refuse(answer, errc::invalid_argument, quote(name) + name_rule);
    return false;
  }
  if (w.vms_and_nodes.vm(renamed.tenant(), name)) {
    refuse(answer, errc::already_exists, "VM " + quote(name) + " exists", "choose another name",
           {.names = {std::string{name}}});
    return false;
  }
  // Other VMs may still wait for a deleted VM that had this name.
  return (!has_own_disk(vm) ||
          is_disk_name_free(w.vms_and_nodes, renamed.tenant(), name, answer)) &&
         check_start_order(w.vms_and_nodes, vm.spec(), renamed, answer);
}

void rename_in_vms_and_disks(const command_context& w, const pb::VmSpec& old,
                             const std::string& name) {
  auto& all = w.vms_and_nodes;
  for (const vm_id id : all.by<mention_index>().candidates(old.name())) {
    pb::Vm next = *all.vm(id);
    if (next.spec().tenant() != old.tenant() ||
        !rename_in(*next.mutable_spec()->mutable_after(), old.name(), name))
      continue;
    record_change(w, next);
    all.put_vm(std::move(next));
  }
  all.detached_disks().frozen().items.for_each([&](const disk_table::item& i) {
    if (i.message->waits_for() != old.name() || tenant_of_disk(*i.message) != old.tenant()) return;
    auto disk = *i.message;
    disk.set_waits_for(name);
    all.put_disk(std::move(disk));
  });
}

/// A name in such a policy also stands for the VMs of other tenants, so it cannot follow.
bool check_not_named_for_all(const command_context& w, const pb::Vm& vm, pb::Answer& answer) {
  bool is_named = false;
  std::get<policy_table>(w.tables.all).items().for_each([&](const policy_table::item& i) {
    is_named = is_named || (i.message->tenant() == everywhere &&
                            std::ranges::count(i.message->vms(), vm.spec().name()) != 0);
  });
  if (is_named)
    refuse(answer, errc::invalid_state,
           "a policy for all tenants selects " + vm_label(vm) + " by its name",
           "change that policy first; see `policy list`");
  return !is_named;
}

void rename_in_policies(const command_context& w, const pb::Vm& old, const std::string& name) {
  auto& policies = std::get<policy_table>(w.tables.all);
  auto& covers = std::get<coverage_table>(w.tables.all);
  policies.frozen().items.for_each([&](const policy_table::item& i) {
    pb::Policy policy = *i.message;
    if (const auto* known = covers.find(cover_key(key_of_policy(policy), old.id()))) {
      auto row = *known;
      row.set_vm(name);
      covers.put(std::move(row));
    }
    if (tenant_of(policy) != old.spec().tenant()) return;
    if (!rename_in(*policy.mutable_vms(), old.spec().name(), name)) return;

    record_change(w, policy);
    policies.put(std::move(policy));
  });
}

pb::Vm store_renamed(const command_context& w, const pb::Vm& old, pb::Vm next) {
  record_change(w, next);
  emit_event(next, w.now(), make_reason(reason::RENAMED, {}, {old.spec().name()}));
  w.vms_and_nodes.put_vm(next);
  rename_in_vms_and_disks(w, old.spec(), next.spec().name());
  rename_in_policies(w, old, next.spec().name());
  return next;
}

}  // namespace

void change_name(const command_context& w, pb::Vm& vm, const std::string& name) {
  if (w.level() >= backup_coverage_level && vm.first_name().empty() && name != vm.spec().name())
    vm.set_first_name(vm.spec().name());
  vm.mutable_spec()->set_name(name);
}

void rename_vm(const command_context& w, const pb::VmRename& request, pb::Answer& answer) {
  const auto tenant = tenant_or_default(request.tenant());
  const auto old = w.vms_and_nodes.vm(tenant, request.name());
  if (!old) return no_such_vm(w.tables, answer, tenant, request.name());
  pb::Vm next = *old;
  change_name(w, next, request.new_name());
  if (!check_allowed(operation::rename, *old, w.level(), answer) ||
      !check_not_test_vm(*old, answer) || !check_new_vm_name(w, *old, next.spec(), answer) ||
      !check_no_task(w, *old, answer) || !check_not_named_for_all(w, *old, answer))
    return;
  *answer.mutable_vm() = store_renamed(w, *old, std::move(next));
}

bool rename_former_vm(const command_context& w, const pb::Vm& old, const std::string& name,
                      pb::Answer& answer) {
  pb::Vm next = old;
  change_name(w, next, name);
  if (!check_new_vm_name(w, old, next.spec(), answer)) return false;
  store_renamed(w, old, std::move(next));
  return true;
}

}  // namespace blixard::state
