#include "runtime/network/plan/desired_state.hpp"

#include <algorithm>
#include <utility>

#include "runtime/state/rules/cluster/networks.hpp"

namespace blixard::network {

desired_state::desired_state(state::host_view now) : host_view(std::move(now)) {
  of<state::network_table>().for_each(
      [this](const state::network_table::item& i) { networks.push_back(i.message); });
  const auto name = [](const auto& n) -> std::string_view { return n->name(); };
  const auto at = std::ranges::lower_bound(networks, state::default_network, {}, name);
  if (nodes && (at == networks.end() || name(*at) != state::default_network))
    networks.insert(at, std::make_shared<const pb::Network>(state::initial_default_network()));
}

bool desired_state::has_vms() const {
  bool found = false;
  vms.for_each_from(vm_id{}, [&](const state::vm_item& i) {
    found = !i.vm->nics().empty();
    return !found;
  });
  return found;
}

}  // namespace blixard::network
