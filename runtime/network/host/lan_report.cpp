#include "runtime/network/host/lan_report.hpp"

#include <algorithm>
#include <map>
#include <set>

#include "messages/domain/networks.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/network/host/kernel_settings.hpp"
#include "runtime/state/rules/network/lans.hpp"
#include "runtime/state/rules/network/services.hpp"

namespace blixard::network {
namespace {

constexpr std::size_t down_links_max = 100;
constexpr int bridges_max = 100;

/// Returns why VMs on this host have no connection to the network, or an empty string.
std::string why_link_is_down(const pb::Network& network, const host& here,
                             const kernel_state& kernel) {
  if (here.unavailable_networks.contains(network.name()))
    return "the host has a route that conflicts with the network";
  if (!is_lan(network)) return {};
  const auto bridge = kernel.links.find(network.bridge());
  if (bridge == kernel.links.end() || bridge->second.kind != "bridge")
    return "the host has no bridge '" + network.bridge() + "'";
  if (!bridge->second.is_up) return "the host's bridge '" + network.bridge() + "' is down";
  if (network.firewall() && !here.has_bridge_firewall)
    return "the network has a firewall, and the host's kernel lacks the module nf_conntrack_bridge";
  if (network.vlan() != 0 && !kernel.links.contains(vlan{network.bridge(), network.vlan()}.link()))
    return "the host cannot create VLAN " + std::to_string(network.vlan()) + " on '" +
           network.bridge() +
           "': its kernel lacks the module 8021q, or another interface has that id";
  return {};
}

/// The host needs a route to the LAN's clients, and a port that leads to them.
bool can_hold_addresses(const pb::Network& lan, bool is_6, const kernel_state& kernel) {
  const auto subnet = parse_prefix(subnet_of(lan, is_6));
  const auto bridge = kernel.links.find(lan.bridge());
  if (!subnet || bridge == kernel.links.end() || !bridge->second.is_up) return false;
  const auto is_own = [&](const ip_address& address) {
    return subnet->has(address) && !state::is_in_ranges(lan.floating(), address);
  };
  const auto is_uplink = [&](const auto& link) {
    return link.second.master == bridge->second.index && link.second.has_carrier &&
           !is_our_link(link.first);
  };
  return std::ranges::any_of(bridge->second.addresses, is_own) &&
         std::ranges::any_of(kernel.links, is_uplink);
}

}  // namespace

bool uses_lans(const desired_state& all, const host& here) {
  return !here.bridges.empty() ||
         std::ranges::any_of(all.networks, [](const auto& n) { return !n->floating().empty(); });
}

pb::NodeLans lan_report(const desired_state& all, const host& here, const kernel_state& kernel) {
  pb::NodeLans out;
  out.set_has_bridge_firewall(here.has_bridge_firewall);
  std::map<std::string, std::string> down;
  all.each_nearby_vm([&](const pb::Vm& vm) {
    if (node_id{vm.node()} != here.self) return;
    for (const auto& nic : vm.nics())
      if (auto why = why_link_is_down(*all.network_of(nic), here, kernel);
          !why.empty() && down.size() < down_links_max)
        down[nic.network()] = std::move(why);
  });
  for (const auto& [network, why] : down) {
    auto& link = *out.add_down();
    link.set_network(network);
    link.set_why(why);
  }
  for (const auto& n : all.networks)
    for (const bool is_6 : {false, true})
      if (!n->floating().empty() && (!is_6 || here.has_ipv6) &&
          can_hold_addresses(*n, is_6, kernel))
        out.add_subnets(subnet_of(*n, is_6));
  return out;
}

pb::NodeLans bridge_report(const kernel_state& kernel) {
  pb::NodeLans out;
  for (const auto& [name, link] : kernel.links) {
    if (link.kind != "bridge" || !link.is_up || is_our_link(name) || printable(name) != name)
      continue;
    out.add_bridges(name);
    if (link.runs_stp) out.add_stp_bridges(name);
  }
  if (out.bridges_size() > bridges_max) return {};
  out.set_lists_bridges(true);
  return out;
}

std::map<std::string, std::string> floating_conflicts(const desired_state& all,
                                                      const kernel_state& kernel) {
  std::map<std::string, std::string> out;
  for (const auto& [name, link] : kernel.links)
    for (const auto& address : link.addresses)
      for (const auto& n : all.networks)
        if (state::is_in_ranges(n->floating(), address))
          out[to_text(address)] = "this host's address " + to_text(address) +
                                  " is a floating address of network '" + n->name() +
                                  "': remove it from the range (`help network set`)";
  return out;
}

// br_netfilter bridges a frame whose new destination is on the same bridge, instead of routing it,
// and a bridge does not send a frame back through the port that it came from.
std::vector<std::string> service_conflicts(const desired_state& all) {
  std::set<std::string> out;
  for (const bool is_6 : {false, true}) {
    const std::string setting = is_6 ? "bridge-nf-call-ip6tables" : "bridge-nf-call-iptables";
    if (all.of<state::service_table>().empty() || read_sysctl("bridge/" + setting) != "1") continue;
    for (const auto& [service, selected] : all.services())
      for (const auto* vm : selected)
        if (const auto& nic = vm->nics(0); nic.has_lan() && !address_of(nic, is_6).empty() &&
                                           state::has_ip_version(*service, is_6))
          out.insert(
              "br_netfilter keeps this host from forwarding services to VMs on the bridge '" +
              nic.lan().bridge() + "' of other hosts: `sysctl net.bridge." + setting +
              "=0` fixes that");
  }
  return {out.begin(), out.end()};
}

}  // namespace blixard::network
