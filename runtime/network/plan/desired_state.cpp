#include "runtime/network/plan/desired_state.hpp"

#include <algorithm>
#include <map>
#include <utility>

#include "messages/domain/vm_health.hpp"
#include "messages/domain/vm_incoming.hpp"
#include "runtime/state/rules/network/networks.hpp"
#include "runtime/state/rules/network/services.hpp"

namespace blixard::network {

namespace {

/// Serialises the fields of a VM that affect networking. Returns an empty string if the VM has no
/// NICs or does not exist. Whether a VM runs matters only to services.
std::string network_fields(const pb::Vm* known, bool may_serve) {
  if (known == nullptr || known->nics().empty()) return {};
  const pb::Vm& vm = *known;
  pb::Vm out;
  out.set_node(vm.node());
  if (may_be_handed_over(vm)) out.set_move_to(vm.move_to());
  *out.mutable_nics() = vm.nics();
  auto& spec = *out.mutable_spec();
  spec.set_name(vm.spec().name());
  spec.set_tenant(vm.spec().tenant());
  *spec.mutable_labels() = vm.spec().labels();
  *spec.mutable_ports() = vm.outgrown() ? vm.runs_as().ports() : vm.spec().ports();
  *spec.mutable_publish() = vm.spec().publish();
  *spec.mutable_disconnected() = vm.spec().disconnected();
  spec.set_allows_dhcp_server(vm.spec().allows_dhcp_server());
  spec.set_allows_router(vm.spec().allows_router());
  spec.set_out_of_services(vm.spec().out_of_services());
  if (!receives_traffic(vm)) out.set_health(pb::HEALTH_UNWELL);
  if (may_serve && !spec.labels().empty() && state::is_ready_to_serve(vm))
    out.set_phase(state::is_migrating(vm) ? pb::PHASE_PAUSED : pb::PHASE_RUNNING);
  return out.SerializeAsString();
}

bool have_same_nodes(const state::inventory& a, const state::inventory& b) {
  bool same = a.level == b.level;
  state::node_tree::compare(a.nodes, b.nodes, [&](const auto* was, const auto* is) {
    return same = same && was != nullptr && is != nullptr && was->info == is->info;
  });
  return same;
}

}  // namespace

void desired_state::index_tables() {
  networks.clear();
  for (const auto& i : of<state::network_table>()) networks.push_back(i.message);
  const auto name = [](const auto& n) -> std::string_view { return n->name(); };
  const auto at = std::ranges::lower_bound(networks, default_network, {}, name);
  if (at == networks.end() || name(*at) != default_network)
    networks.insert(at, std::make_shared<const pb::Network>(state::initial_default_network()));
  services_.clear();
  for (const auto& i : of<state::service_table>())
    if (const auto& selector = i.message->selector(); !selector.empty())  // or it is deleted
      services_.insert({{selector[0].key(), selector[0].value()}, i.message.get()});
}

template <class F>
void desired_state::each_service_of(const pb::Vm& vm, F&& f) const {
  if (services_.empty()) return;
  for (const auto& label : vm.spec().labels())
    for (auto [it, end] = services_.equal_range({label.key(), label.value()}); it != end; ++it)
      if (state::is_selected(*it->second, vm)) f(*it->second);
}

bool desired_state::add_if_nearby(const state::vm_item& item) {
  const auto& vm = *item.vm;
  if (vm.nics().empty()) return false;
  bool is_nearby =
      node_id{vm.node()} == self_ || is_migrating_to(vm, self_) || !vm.spec().publish().empty();
  each_service_of(vm, [&](const pb::Service& /*service*/) { is_nearby = true; });
  if (is_nearby) nearby_[item.id] = item.vm;
  return is_nearby;
}

state_change desired_state::advance(state::host_view now, const vm_listener& on_change) {
  if (!now.nodes || now == *this) return state_change::none;
  const auto before = std::exchange(static_cast<host_view&>(*this), std::move(now));
  const bool has_same_tables = before.nodes && before.tables == tables;
  if (!has_same_tables) index_tables();
  auto out = has_same_tables && have_same_nodes(*before.nodes, *nodes) ? state_change::none
                                                                       : state_change::nearby;
  state::vm_tree::compare(before.vms, vms, [&](const auto* was, const auto* is) {
    const auto* old = was == nullptr ? nullptr : was->vm.get();
    const auto* vm = is == nullptr ? nullptr : is->vm.get();
    if (old == vm) return true;
    if (old != nullptr && !old->nics().empty()) --vms_with_nics_;
    if (vm != nullptr && !vm->nics().empty()) ++vms_with_nics_;
    const bool was_nearby = was != nullptr && nearby_.erase(was->id) != 0;
    const bool is_nearby = (is != nullptr && add_if_nearby(*is)) || was_nearby;
    const bool may_serve = is_nearby && !services_.empty();
    if (network_fields(old, may_serve) == network_fields(vm, may_serve)) return true;
    out = std::max(out, is_nearby ? state_change::nearby : state_change::distant);
    on_change(old, vm);
    return true;
  });
  if (before.of<state::service_table>() == of<state::service_table>()) return out;
  for (const auto& nearby : std::exchange(nearby_, {})) add_if_nearby(*vms.find(nearby.first));
  for (const auto& [label, service] : services_)
    for (const vm_id id : labels.candidates(service->tenant(), service->selector(0)))
      add_if_nearby(*vms.find(id));
  return out;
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
  std::map<const pb::Service*, std::size_t> positions;
  for (const auto& i : of<state::service_table>()) {
    if (i.message->selector().empty()) continue;  // it is deleted
    positions[i.message.get()] = out.size();
    out.push_back({i.message.get(), {}});
  }
  for (const auto& nearby : nearby_)
    each_service_of(*nearby.second, [&](const pb::Service& service) {
      out[positions.at(&service)].selected.push_back(nearby.second.get());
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
