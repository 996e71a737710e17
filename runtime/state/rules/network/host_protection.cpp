#include "runtime/state/rules/network/host_protection.hpp"

#include "runtime/base/text/ipv6.hpp"
#include "runtime/state/rules/network/lans.hpp"
#include "runtime/state/rules/network/networks.hpp"

namespace blixard::state {

std::map<ip_address, node_id> all_host_addresses(const inventory& in, const pb::Network& usual) {
  auto out = host_addresses(in);
  const auto add = [&out](const std::string& text, node_id node) {
    if (const auto address = parse_ip(text)) out.emplace(*address, node);
  };
  for (const auto& [node, address] : node_addresses(in, *address_plan::of(usual))) {
    add(to_text(address), node);
    add(ipv6_for(usual.subnet6(), address), node);
  }
  for (const auto& node : in.nodes)
    if (node.info->state() != pb::NODE_LEFT)
      for (const auto& text : node.info->host_addresses().own()) add(text, node.id);
  return out;
}

std::set<std::pair<ip_address, std::uint32_t>> nfs_ports_of(const inventory& in, node_id node) {
  std::set<std::pair<ip_address, std::uint32_t>> out;
  if (const auto* found = in.find(node))
    for (const auto& one : found->info->host_addresses().nfs())
      if (const auto address = parse_ip(one.address())) out.emplace(*address, one.port());
  return out;
}

}  // namespace blixard::state
