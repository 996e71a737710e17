#include "runtime/vm/host/user_network.hpp"

#include <algorithm>

#include "messages/domain/vm_health.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/ipv4.hpp"
#include "runtime/vm/qemu/qemu.hpp"

namespace blixard::vm {
namespace {

ipv4_range user_subnet_of(ipv4 address) {
  // In a network wider than /16, a VM can have the first or the last address of its /16.
  const bool is_at_edge = (address & 0xffffU) == 0 || (address & 0xffffU) == 0xffffU;
  const ipv4 host_bits = is_at_edge ? 0xffffffU : 0xffffU;
  return {address & ~host_bits, address | host_bits};
}

}  // namespace

host_aliases host_aliases_of(std::string_view address) {
  const auto guest = parse_ipv4(address);
  if (!guest) return {0x0a000202, 0x0a000203};  // QEMU's defaults: 10.0.2.2 and 10.0.2.3
  const auto subnet = user_subnet_of(*guest);
  const ipv4 first = subnet.first + 1;
  const ipv4 last = subnet.last - 1;
  return {*guest == first ? first + 1 : first, *guest == last ? last - 1 : last};
}

std::string user_network_options(std::string_view address, std::string_view hostname,
                                 bool has_nat) {
  constexpr std::size_t hostname_max_bytes = 32;  // limit of QEMU's DHCP server
  std::string out = has_nat ? "ipv6=off" : "ipv6=off,restrict=on";
  if (hostname.size() <= hostname_max_bytes) out += ",hostname=" + escape_option(hostname);
  const auto guest = parse_ipv4(address);
  if (!guest) return out;
  const auto subnet = user_subnet_of(*guest);
  const auto host = host_aliases_of(address);
  return out + ",net=" + to_text(subnet.first) + "/" + std::to_string(prefix_of(subnet)) +
         ",host=" + to_text(host.gateway) + ",dns=" + to_text(host.name_server) +
         ",dhcpstart=" + to_text(*guest);
}

std::vector<std::string> wanted_forwards(const pb::Vm& vm) {
  std::vector<std::string> out;
  const auto add = [&out](const auto& port, bool is_udp) {
    auto text = text_of_forward(
        {static_cast<std::uint16_t>(port.host()), static_cast<std::uint16_t>(port.guest())});
    if (is_udp) text.replace(0, 3, "udp");
    if (std::ranges::count(out, text) == 0) out.push_back(std::move(text));
  };
  for (const auto& port : vm.spec().ports()) add(port, false);
  if (receives_traffic(vm))
    for (const auto& port : vm.spec().publish()) add(port, port.udp());
  return out;
}

}  // namespace blixard::vm
