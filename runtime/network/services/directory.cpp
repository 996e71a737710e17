#include "runtime/network/services/directory.hpp"

#include <algorithm>

#include "messages/domain/identity.hpp"
#include "messages/domain/vm_health.hpp"
#include "runtime/guard/shared/tap.hpp"
#include "runtime/state/rules/network/firewall_rules.hpp"
#include "runtime/state/rules/network/networks.hpp"

namespace blixard::network {
namespace {

/// Returns the IPv6 subnet that corresponds to an IPv4 subnet.
subnet6 subnet6_for(ipv6 address, const ipv4_range& subnet) {
  for (unsigned i = 0; i < 4; ++i)
    address.at(12 + i) = static_cast<std::uint8_t>(subnet.first >> (24 - 8 * i));
  return {.first = address, .bits = 96 + prefix_of(subnet)};
}

}  // namespace

directory::directory(const desired_state& all, const host& here)
    : all_(static_cast<const state::host_view&>(all)),
      range6_(all.range6()),
      unavailable_networks_(here.unavailable_networks) {
  all.each_nearby_vm([&](const pb::Vm& vm) {
    if (node_id{vm.node()} != here.self) return;
    const auto& spec = vm.spec();
    for (const auto& nic : vm.nics()) {
      const auto network = all.network_of(nic);
      const auto address = parse_ipv4(nic.address());
      const auto plan = state::address_plan::of(*network);  // none on a LAN, which has no DHCP
      if (!address || !plan || is_disconnected(vm, nic) ||
          unavailable_networks_.contains(nic.network()))
        continue;
      const auto address6 = address6_of(vm, nic);
      const auto& dns = network->dns();
      const bool is_first = &nic == &vm.nics(0);
      slots_[vm::tap_name(generated_mac_of(nic))] = {
          .offered = {.mac = nic.mac(),
                      .address = *address,
                      .subnet = plan->subnet(),
                      .gateway = plan->gateway(),
                      .mtu = here.mtu,
                      .hostname = spec.name(),
                      .address6 = address6 ? nic.address6() : "",
                      .is_first = is_first},
          .tenant = spec.tenant(),
          .network = nic.network(),
          .dns = {dns.begin(), dns.end()},
          .address6 = address6};
      if (address6 && !is_first)
        slots_[vm::tap_name(generated_mac_of(nic))].only6 = subnet6_for(*address6, plan->subnet());
    }
  });
}

std::optional<ipv6> directory::address6_of(const pb::Vm& vm, const pb::Nic& nic) const {
  return nic.has_lan() || has_ipv6(all_, vm) ? parse_ipv6(nic.address6()) : std::nullopt;
}

bool directory::may_learn(const slot& caller, const pb::Vm& vm, const pb::Nic& nic) const {
  if (vm.spec().tenant() == caller.tenant) return true;
  const auto* client = all_.names.find(state::vm_name{caller.tenant, caller.offered.hostname});
  return client != nullptr && std::ranges::any_of((*client)->nics(), [&](const pb::Nic& own) {
           return state::rules_admit(all_.of<state::rule_table>(), {**client, own}, {vm, nic},
                                     range6_);
         });
}

std::optional<name_addresses> directory::look_up(const slot& caller, std::string_view name) const {
  if (name != vm_domain && !name.ends_with("." + std::string{vm_domain})) return std::nullopt;
  name.remove_suffix(std::min(name.size(), vm_domain.size() + 1));
  const auto dot = name.find('.');
  const state::vm_name wanted{
      dot == std::string_view::npos ? std::string_view{caller.tenant} : name.substr(dot + 1),
      name.substr(0, dot)};
  const auto* found = all_.names.find(wanted);
  const bool is_own_name = wanted == state::vm_name{caller.tenant, caller.offered.hostname};
  if (found == nullptr || !(receives_traffic(**found) || is_own_name)) return name_addresses{};
  name_addresses same_network, all;
  for (const auto& nic : (*found)->nics()) {
    const auto address = parse_ipv4(nic.address());
    if (!address || is_disconnected(**found, nic) ||
        unavailable_networks_.contains(nic.network()) || !may_learn(caller, **found, nic))
      continue;
    auto& to = nic.network() == caller.network ? same_network : all;
    to.addresses.push_back(*address);
    if (const auto address6 = address6_of(**found, nic)) to.addresses6.push_back(*address6);
  }
  return same_network.addresses.empty() ? all : same_network;
}

}  // namespace blixard::network
