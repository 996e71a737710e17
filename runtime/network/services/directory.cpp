#include "runtime/network/services/directory.hpp"

#include "messages/domain/identity.hpp"
#include "messages/domain/vm_health.hpp"
#include "runtime/guard/shared/tap.hpp"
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

directory::directory(const desired_state& all, const host& here) {
  std::map<std::string, const pb::Network*, std::less<>> networks;
  for (const auto& n : all.networks) networks[n->name()] = n.get();
  all.each_vm([&](const pb::Vm& vm) {
    const auto& spec = vm.spec();
    if (!receives_traffic(vm)) unhealthy_.emplace(spec.tenant(), spec.name());
    for (const auto& nic : vm.nics()) {
      const auto network = networks.find(nic.network());
      const auto address = parse_ipv4(nic.address());
      if (network == networks.end() || !address ||
          here.unavailable_networks.contains(nic.network()))
        continue;
      names_[{spec.tenant(), spec.name()}].emplace_back(nic.network(), *address);
      const auto address6 =
          nic.has_lan() || has_ipv6(all, vm) ? parse_ipv6(nic.address6()) : std::nullopt;
      if (address6) ipv6_by_ipv4_[*address] = *address6;
      const auto plan = state::address_plan::of(*network->second);
      if (node_id{vm.node()} != here.self || !plan) continue;  // no DHCP on a LAN
      const auto& dns = network->second->dns();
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

std::vector<ipv6> directory::ipv6_for(const std::vector<ipv4>& addresses) const {
  std::vector<ipv6> out;
  for (const auto a : addresses)
    if (const auto it = ipv6_by_ipv4_.find(a); it != ipv6_by_ipv4_.end()) out.push_back(it->second);
  return out;
}

std::optional<std::vector<ipv4>> directory::look_up(const slot& caller,
                                                    std::string_view name) const {
  if (name != vm_domain && !name.ends_with("." + std::string{vm_domain})) return std::nullopt;
  name.remove_suffix(std::min(name.size(), vm_domain.size() + 1));
  const auto dot = name.find('.');
  const key wanted{dot == std::string_view::npos ? caller.tenant : name.substr(dot + 1),
                   std::string{name.substr(0, dot)}};
  const auto found = names_.find(wanted);
  std::vector<ipv4> same_network;
  std::vector<ipv4> all;
  if (found == names_.end()) return all;
  if (unhealthy_.contains(wanted) && wanted != key{caller.tenant, caller.offered.hostname})
    return all;
  for (const auto& [network, address] : found->second) {
    all.push_back(address);
    if (network == caller.network) same_network.push_back(address);
  }
  return same_network.empty() ? all : same_network;
}

}  // namespace blixard::network
