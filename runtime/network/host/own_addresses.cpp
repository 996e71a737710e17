#include "runtime/network/host/own_addresses.hpp"

#include <ifaddrs.h>
#include <netinet/in.h>

#include <cstdint>
#include <map>
#include <set>
#include <sstream>
#include <utility>

#include "runtime/base/os/system.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/network/plan/desired_state.hpp"
#include "runtime/network/plan/netlink.hpp"

namespace blixard::network {
namespace {

using nfs_endpoints = std::set<std::pair<ip_address, std::uint64_t>>;

/// Returns false for an address that means something else on another host.
bool is_global_address(const ip_address& address) {
  for (const auto* prefix : {"127.0.0.0/8", "169.254.0.0/16", "::1/128", "fe80::/10"})
    if (parse_prefix(prefix)->has(address)) return false;
  return true;
}

/// Adds the server of an NFS mount, whose options are such as "rw,vers=4.2,addr=192.0.2.9".
void add_nfs_server(const std::string& options, nfs_endpoints& to) {
  constexpr std::uint64_t rpcbind_port = 111, nfs_port = 2049, usual_mount_port = 20048;
  std::map<std::string, std::string> values;
  std::istringstream list{options};
  for (std::string one; std::getline(list, one, ',');)
    if (const auto equals = one.find('='); equals != std::string::npos)
      values[one.substr(0, equals)] = one.substr(equals + 1);
  for (const auto* address_key : {"addr", "mountaddr"}) {
    const auto address = parse_ip(values[address_key]);
    if (!address || !is_global_address(*address)) continue;
    for (const auto port : {rpcbind_port, nfs_port, usual_mount_port}) to.emplace(*address, port);
    for (const auto* port_key : {"port", "mountport"})
      if (const auto port = parse_unsigned(values[port_key], 65535); port && *port != 0)
        to.emplace(*address, *port);
  }
}

}  // namespace

std::vector<link_address> read_link_addresses() {
  std::vector<link_address> out;
  ifaddrs* all = nullptr;
  if (::getifaddrs(&all) != 0) return out;
  for (const auto* one = all; one != nullptr; one = one->ifa_next) {
    if (one->ifa_addr == nullptr) continue;
    const auto add = [&](const auto& raw) {
      out.push_back({one->ifa_name, ip_from_bytes(raw_bytes(raw))});
    };
    if (one->ifa_addr->sa_family == AF_INET)
      add(reinterpret_cast<const sockaddr_in*>(one->ifa_addr)->sin_addr);
    if (one->ifa_addr->sa_family == AF_INET6)
      add(reinterpret_cast<const sockaddr_in6*>(one->ifa_addr)->sin6_addr);
  }
  ::freeifaddrs(all);
  return out;
}

pb::HostAddresses host_addresses_from(const std::vector<link_address>& all,
                                      const std::string& mounts) {
  std::set<ip_address> own;
  for (const auto& [link, address] : all)
    if (!is_our_link(link) && is_global_address(address)) own.insert(address);
  nfs_endpoints servers;
  std::istringstream lines{mounts};
  for (std::string line; std::getline(lines, line);) {
    std::string source, target, type, options;
    std::istringstream{line} >> source >> target >> type >> options;
    if (type == "nfs" || type == "nfs4") add_nfs_server(options, servers);
  }
  pb::HostAddresses out;
  for (const auto& address : own)
    if (out.own_size() < own_addresses_max) out.add_own(to_text(address));
  for (const auto& [address, port] : servers) {
    if (out.nfs_size() == nfs_ports_max) break;
    auto& added = *out.add_nfs();
    added.set_address(to_text(address));
    added.set_port(static_cast<std::uint32_t>(port));
  }
  out.set_is_truncated(std::ssize(own) > own_addresses_max || std::ssize(servers) > nfs_ports_max);
  return out;
}

pb::HostAddresses read_host_addresses() {
  return host_addresses_from(read_link_addresses(), read_file("/proc/self/mounts").value_or(""));
}

}  // namespace blixard::network
