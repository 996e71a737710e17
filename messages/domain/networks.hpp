// Predicates on networks and NICs, shared by nodes, clients and the state.
#pragma once

#include <algorithm>
#include <string>
#include <string_view>

#include "messages/schema/cluster.pb.h"

namespace blixard {

/// As pb::NicSpec.address: the guest gets its address from the LAN.
inline constexpr std::string_view by_dhcp = "dhcp";
/// As pb::NicSpec.address: the guest gets an address from the LAN's ranges, even without a seed.
inline constexpr std::string_view from_range = "auto";
/// Begins the name of a network that is simply a bridge of the hosts.
inline constexpr std::string_view bridge_prefix = "bridge:";

[[nodiscard]] inline bool is_disconnected(const pb::Vm& vm, const pb::Nic& nic) {
  return std::ranges::count(vm.spec().disconnected(), nic.network()) != 0;
}

/// As pb::Rule.from_addresses: all addresses of both IP versions.
inline constexpr std::string_view any_address = "any";

[[nodiscard]] inline bool is_lan(const pb::Network& network) noexcept {
  return !network.bridge().empty();
}
/// Returns false if the node has not said which bridges it has.
[[nodiscard]] inline bool lacks_bridge(const pb::Node& node, std::string_view bridge) {
  return node.lans().lists_bridges() && std::ranges::count(node.lans().bridges(), bridge) == 0;
}
[[nodiscard]] inline bool lacks_network(const pb::Node& node, std::string_view network) {
  return network.starts_with(bridge_prefix)
             ? lacks_bridge(node, network.substr(bridge_prefix.size()))
             : std::ranges::count(node.missing_networks(), network) != 0;
}
[[nodiscard]] inline bool is_on_lan(const pb::Nic& nic) noexcept {
  return nic.has_lan() || nic.address().empty();
}
/// Returns true if the cluster has given the NIC an address on a LAN.
[[nodiscard]] inline bool has_lan_address(const pb::Nic& nic) noexcept {
  return nic.has_lan() && !(nic.address().empty() && nic.address6().empty());
}
/// Returns true if cloud-init configures the guest's network at every boot. It does not if the
/// guest's only NIC is on a LAN that has no subnet, because the user may have configured that by
/// hand, or if an earlier release created the VM.
[[nodiscard]] inline bool has_managed_guest_network(const pb::Vm& vm) noexcept {
  if (!vm.spec().has_first_boot() || vm.nics().empty()) return false;
  if (!vm.spec().first_boot().network_config().empty() ||
      std::ranges::any_of(vm.nics(), &pb::Nic::has_lan) ||
      std::ranges::any_of(vm.layout().nics(), &pb::PciLayout::Nic::is_named_by_seed))
    return true;
  return vm.spec().boots_own_disk() && !(vm.nics_size() == 1 && is_on_lan(vm.nics(0)));
}
[[nodiscard]] inline const std::string& address_of(const pb::Nic& nic, bool is_6) noexcept {
  return is_6 ? nic.address6() : nic.address();
}
[[nodiscard]] inline const std::string& subnet_of(const pb::Network& network, bool is_6) noexcept {
  return is_6 ? network.subnet6() : network.subnet();
}
[[nodiscard]] inline bool has_nat(const pb::Network& network) noexcept {
  return !is_lan(network) && (!network.has_nat() || network.nat());
}

/// Returns true if rules and policies apply to the network's VMs.
[[nodiscard]] inline bool has_firewall(const pb::Network& network) noexcept {
  return !is_lan(network) || network.firewall();
}
/// The UDP ports of the tunnels between hosts: plain VXLAN, and WireGuard.
inline constexpr int overlay_port = 4789;
inline constexpr int tunnel_port = 7700;

/// Returns the network's policy for one direction; never TRAFFIC_DEFAULT.
[[nodiscard]] inline pb::TrafficPolicy policy_of(const pb::Network& network,
                                                 bool outbound) noexcept {
  const auto given = outbound ? network.outbound() : network.inbound();
  if (given >= pb::TRAFFIC_ALLOW && given <= pb::TRAFFIC_DENY) return given;
  return outbound ? pb::TRAFFIC_ALLOW : pb::TRAFFIC_TENANT;
}
[[nodiscard]] inline const char* policy_name(pb::TrafficPolicy policy) noexcept {
  return policy == pb::TRAFFIC_ALLOW ? "allow" : policy == pb::TRAFFIC_DENY ? "deny" : "tenant";
}

}  // namespace blixard
