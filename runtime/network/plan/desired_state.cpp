#include "runtime/network/plan/desired_state.hpp"

#include <algorithm>
#include <map>
#include <utility>

#include "runtime/state/rules/network/networks.hpp"
#include "runtime/state/rules/network/services.hpp"

namespace blixard::network {

desired_state::desired_state(state::host_view now) : host_view(std::move(now)) {
  of<state::network_table>().for_each(
      [this](const state::network_table::item& i) { networks.push_back(i.message); });
  const auto name = [](const auto& n) -> std::string_view { return n->name(); };
  const auto at = std::ranges::lower_bound(networks, default_network, {}, name);
  if (nodes && (at == networks.end() || name(*at) != default_network))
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

std::shared_ptr<const pb::Network> desired_state::network_of(const pb::Nic& nic) const {
  const auto name = [](const auto& n) -> const std::string& { return n->name(); };
  const auto at = std::ranges::lower_bound(networks, nic.network(), {}, name);
  if (at != networks.end() && name(*at) == nic.network()) return *at;
  return std::make_shared<const pb::Network>(
      state::parse_bridge_network(nic.network()).value_or(pb::Network{}));
}

std::string desired_state::range6() const {
  const auto* usual = of<state::network_table>().find(default_network);
  return usual == nullptr ? std::string{} : usual->message->subnet6();
}

std::vector<service_vms> desired_state::services() const {
  std::vector<service_vms> out;
  std::multimap<std::pair<std::string_view, std::string_view>, std::size_t> by_first_label;
  of<state::service_table>().for_each([&](const state::service_table::item& i) {
    if (i.message->selector().empty()) return;  // it is deleted
    const auto& label = i.message->selector(0);
    by_first_label.emplace(
        std::pair{std::string_view{label.key()}, std::string_view{label.value()}}, out.size());
    out.push_back({i.message.get(), {}});
  });
  if (out.empty()) return out;
  vms.for_each([&](const state::vm_item& i) {
    for (const auto& label : i.vm->spec().labels())
      for (auto [it, end] = by_first_label.equal_range({label.key(), label.value()}); it != end;
           ++it)
        if (auto& one = out[it->second]; state::is_selected(*one.service, *i.vm))
          one.selected.push_back(i.vm.get());
  });
  return out;
}

std::set<host_port> desired_state::service_ports() const {
  std::set<host_port> out;
  of<state::service_table>().for_each([&](const state::service_table::item& i) {
    if (!i.message->address().empty()) return;
    for (const auto& port : i.message->ports()) out.insert(host_port_of(port));
  });
  return out;
}

}  // namespace blixard::network
