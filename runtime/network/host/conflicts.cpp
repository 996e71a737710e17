#include "runtime/network/host/conflicts.hpp"

#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <filesystem>
#include <fstream>
#include <optional>
#include <sstream>

#include "messages/domain/networks.hpp"
#include "messages/domain/vm_defaults.hpp"
#include "messages/domain/vm_incoming.hpp"
#include "runtime/base/text/ipv4.hpp"
#include "runtime/network/host/kernel_settings.hpp"
#include "runtime/network/host/links.hpp"

namespace blixard::network {
namespace {

namespace fs = std::filesystem;

/// Adds the listening sockets on the `wanted` ports to `out`, keyed by inode. `table` is a file in
/// /proc/net.
void find_listeners(const char* table, bool udp, const std::set<host_port>& wanted,
                    std::map<std::string, host_port>& out) {
  std::ifstream file{std::string{"/proc/net/"} + table};
  std::string line;
  std::getline(file, line);  // skip the header line
  while (std::getline(file, line)) {
    std::istringstream words{line};
    std::string number, local, remote, state, skipped, inode;
    words >> number >> local >> remote >> state;
    for (int i = 0; i < 5; ++i) words >> skipped;
    words >> inode;
    const auto colon = local.rfind(':');
    if (!words || colon == std::string::npos || state != (udp ? "07" : "0A")) continue;
    std::uint16_t port = 0;
    std::from_chars(local.data() + colon + 1, local.data() + local.size(), port, 16);
    if (wanted.contains({port, udp})) out["socket:[" + inode + "]"] = {port, udp};
  }
}

}  // namespace

std::set<host_port> wanted_ports(const desired_state& all, node_id self) {
  auto out = all.service_ports();
  all.each_nearby_vm([&](const pb::Vm& vm) {
    for (const auto& p : vm.spec().publish())
      out.insert({static_cast<std::uint16_t>(p.host()), p.udp()});
    if (node_id{vm.node()} != self) return;
    for (const auto& p : vm.spec().ports())
      out.insert({static_cast<std::uint16_t>(p.host()), false});
  });
  return out;
}

std::set<std::uint16_t> hidden_ports(const desired_state& all, node_id self) {
  std::map<std::uint32_t, std::uint64_t> published;  // port -> id of the publishing VM
  all.each_nearby_vm([&](const pb::Vm& vm) {
    for (const auto& p : vm.spec().publish())
      if (!p.udp()) published.emplace(p.host(), vm.id());
  });
  std::set<std::uint16_t> out;
  all.each_nearby_vm([&](const pb::Vm& vm) {
    if (node_id{vm.node()} != self) return;
    for (const auto& p : vm.spec().ports())
      if (const auto other = published.find(p.host()); other != published.end())
        if (other->second != vm.id()) out.insert(static_cast<std::uint16_t>(p.host()));
  });
  return out;
}

std::map<host_port, std::string> taken_ports(const std::set<host_port>& wanted) {
  std::map<host_port, std::string> out;
  if (wanted.empty()) return out;
  std::map<std::string, host_port> sockets;
  for (const char* table : {"tcp", "tcp6"}) find_listeners(table, false, wanted, sockets);
  for (const char* table : {"udp", "udp6"}) find_listeners(table, true, wanted, sockets);
  if (sockets.empty()) return out;
  // The node itself serves DNS and DHCP on these ports, but only on the VM interfaces.
  const auto is_responder_port = [](const host_port& p) {
    return p.number == 53 || (p.udp && p.number == 67);
  };
  std::map<host_port, std::string> owners;
  std::set<std::string> ours;
  std::error_code failed;
  for (const auto& process : fs::directory_iterator{"/proc", failed}) {
    const auto pid = process.path().filename().string();
    if (pid.find_first_not_of("0123456789") != std::string::npos) continue;
    std::error_code gone;
    for (fs::directory_iterator fd{process.path() / "fd", gone}, end; !gone && fd != end;
         fd.increment(gone)) {
      const auto known = sockets.find(fs::read_symlink(fd->path(), failed).string());
      if (known == sockets.end()) continue;
      if (pid == std::to_string(::getpid()) && is_responder_port(known->second)) {
        ours.insert(known->first);
        continue;
      }
      std::string name;
      std::getline(std::ifstream{process.path() / "comm"}, name);
      owners[known->second] = name + " (process " + pid + ")";
    }
  }
  for (const auto& [inode, port] : sockets)
    if (!ours.contains(inode)) out[port] = owners.contains(port) ? owners[port] : "a program";
  return out;
}

// ---------------------------------------------------------------- conflicting routes

namespace {

/// The most specific route wins, so a route that is wider than the subnet conflicts only if its
/// gateway is inside the subnet.
bool conflicts_with(const host_route& r, const ipv4_range& subnet) {
  if (is_our_link(r.link)) return false;
  const auto one = parse_ipv4(r.to);
  const auto to = one ? std::optional{ipv4_range{*one, *one}} : parse_subnet(r.to);
  const auto gateway = parse_ipv4(r.gateway);
  return (to && subnet.has(to->first) && subnet.has(to->last)) || (gateway && subnet.has(*gateway));
}

std::string route_text(const host_route& r) {
  return r.to + (r.gateway.empty() ? "" : " via " + r.gateway) +
         (r.link.empty() ? "" : " dev " + r.link);
}

}  // namespace

std::set<std::string> default_route_links(const host_routes& routes) {
  std::set<std::string> out;
  for (const auto& route : routes)
    if (route.is_default && !route.link.empty()) out.insert(route.link);
  return out;
}

std::vector<std::string> conflicting_settings(const host_routes& routes) {
  std::vector<std::string> out;
  for (const auto& link : default_route_links(routes)) {
    // Read the interface's setting first. When ip_forward is turned off, the interface's setting
    // follows it, and the node repairs that case itself.
    if (read_sysctl("ipv4/conf/" + link + "/forwarding") != "0" ||
        read_sysctl("ipv4/ip_forward") != "1")
      continue;
    out.push_back("this host does not forward packets from " + link +
                  ", so VMs receive no replies from external networks: `sysctl net/ipv4/conf/" +
                  link + "/forwarding=1` fixes that");
  }
  if (read_sysctl("ipv4/conf/all/arp_ignore") == "8")
    out.emplace_back(
        "this host does not reply to ARP requests, so VMs cannot find their gateway: "
        "`sysctl net.ipv4.conf.all.arp_ignore=2` fixes that");
  return out;
}

std::map<std::string, std::string> conflicting_networks(
    const std::vector<std::shared_ptr<const pb::Network>>& networks, const host_routes& routes) {
  std::map<std::string, std::string> out;
  for (const auto& route : routes) {
    for (const auto& n : networks)
      if (const auto subnet = parse_subnet(n->subnet());
          subnet && !is_lan(*n) && conflicts_with(route, *subnet))
        out.try_emplace(n->name(),
                        "the network '" + n->name() + "' (" + n->subnet() +
                            ") is not available on this host, which has a conflicting route: " +
                            route_text(route) + "; choose another subnet, or remove that route");
  }
  if (out.contains(std::string{default_network}))
    for (const auto& n : networks)
      if (!is_lan(*n))
        out.try_emplace(n->name(),
                        "the network '" + n->name() +
                            "' is not available on this host: it needs the default network");
  return out;
}

std::set<std::string> wanted_bridges(const desired_state& all, node_id self) {
  std::set<std::string> out;
  all.each_nearby_vm([&](const pb::Vm& vm) {
    if (node_id{vm.node()} != self && !is_migrating_to(vm, self)) return;
    for (const auto& nic : vm.nics()) out.insert(all.network_of(nic)->bridge());
  });
  out.erase("");
  return out;
}

std::map<std::string, std::uint32_t> bridge_mtus(const std::set<std::string>& wanted) {
  std::map<std::string, std::uint32_t> out;
  for (const auto& name : wanted)
    if (const auto mtu = mtu_of_bridge(name)) out[name] = *mtu;
  return out;
}

}  // namespace blixard::network
