// See host_access.hpp.
#include "runtime/state/rules/standby/host_access.hpp"

#include <algorithm>
#include <array>
#include <string_view>
#include <utility>

#include "messages/domain/levels.hpp"
#include "messages/domain/networks.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/model/vm_settings.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/network/networks.hpp"
#include "runtime/state/tables/required_permissions.hpp"

namespace blixard::state {

void hold_until_accepted(const command_context& w, const pb::BackupReturn& request, pb::Vm& vm,
                         pb::Answer& answer) {
  const bool keeps_settings = request.has_replace() && !request.replace().redefines();
  if (!request.copy().is_foreign() || request.accepts_host() || keeps_settings) return;
  for (const auto& setting : model::vm_settings())
    if (const auto& needs = setting.needs;
        needs.role != pb::ROLE_NONE && !needs.only_competes &&
        (needs.applies != nullptr ? needs.applies(vm.spec())
                                  : model::is_set(vm.spec(), setting.path())))
      vm.add_unaccepted(std::string{setting.flag});
  for (const auto& nic : vm.nics())
    if (const auto network = network_or_bridge(w.tables, nic.network());
        network && is_lan(*network) &&
        std::ranges::count(request.copy().mapping().networks(), nic.network(),
                           &pb::NameMapping::Pair::to) == 0)
      vm.add_unaccepted("--network " + nic.network());
  if (!vm.unaccepted().empty())
    answer.add_warnings("it stays stopped until an admin accepts its " + unaccepted_text(vm));
}

vm_ptr accept_host_access(const command_context& w, const vm_ptr& vm, const pb::VmAction& action,
                          pb::Answer& answer) {
  if (vm->unaccepted().empty() || action.action() != pb::VM_START) return vm;
  if (!action.accepts_host()) {
    refuse(
        answer, errc::invalid_state,
        vm_label(*vm) + " comes from another cluster, and has settings that reach its host: " +
            unaccepted_text(*vm),
        "an admin of all tenants can check them with `vm show VM`, and add --accept-host-access");
    return nullptr;
  }
  pb::Vm accepted = *vm;
  accepted.clear_unaccepted();
  w.vms_and_nodes.put_vm(std::move(accepted));
  return w.vms_and_nodes.vm(vm_id{vm->id()});
}

void authorize_vm_action(const machine::tables& t, const pb::Command& c, permission_check& j) {
  needs::tenant_operator(t, c, j);
  if (c.vm_action().accepts_host() && t.level() >= standby_level)
    j.require(pb::ROLE_ADMIN, everywhere, "--accept-host-access");
}

std::string unaccepted_text(const pb::Vm& vm) {
  std::string out;
  for (const auto& one : vm.unaccepted()) out += (out.empty() ? "" : ", ") + one;
  return out;
}

}  // namespace blixard::state
