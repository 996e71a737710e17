#include "apps/node/node_network.hpp"

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <netinet/in.h>
#include <spdlog/spdlog.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cstring>
#include <fstream>
#include <optional>

#include "messages/schema/cluster.pb.h"
#include "messages/unique_fd.hpp"
#include "runtime/base/os/capabilities.hpp"
#include "runtime/guard/shared/tap.hpp"
#include "runtime/network/host/conflicts.hpp"
#include "runtime/network/plan/cloud_metadata.hpp"
#include "runtime/network/plan/tools.hpp"
#include "runtime/state/core/network_status.hpp"
#include "runtime/vm/host/host.hpp"

namespace blixard::apps {
namespace {

constexpr std::uint32_t ethernet_mtu = 1500;
constexpr std::uint32_t min_mtu = 1280;

// For leave_network(), which runs on a fatal exit and has no access to the node object. Set once,
// by the main thread, during startup.
std::atomic<network::host_network*> active_network{nullptr};

std::string address_text(const sockaddr* address) {
  std::array<char, INET6_ADDRSTRLEN> text{};
  const void* bytes =
      address->sa_family == AF_INET
          ? static_cast<const void*>(&reinterpret_cast<const sockaddr_in*>(address)->sin_addr)
          : &reinterpret_cast<const sockaddr_in6*>(address)->sin6_addr;
  const bool known = address->sa_family == AF_INET || address->sa_family == AF_INET6;
  return known && ::inet_ntop(address->sa_family, bytes, text.data(), text.size()) != nullptr
             ? text.data()
             : "";
}

/// The nftables features that the firewall policy uses, which a kernel may support only for IPv4.
/// These rules are checked but never installed.
constexpr const char* ipv6_test_rules = R"(table ip6 blixard_try {
  chain a { type filter hook prerouting priority raw; fib saddr . iif oif missing drop; }
  chain b { type filter hook forward priority filter; reject with icmpv6 type admin-prohibited; }
  chain c { type nat hook prerouting priority dstnat; dnat to ::1; }
  chain d { type nat hook postrouting priority srcnat; masquerade; }
}
)";

/// Returns true if the host supports IPv6 and the node may send router advertisements to guests
/// (CAP_NET_RAW).
bool has_ipv6() {
  std::string off;
  std::ifstream{"/proc/sys/net/ipv6/conf/all/disable_ipv6"} >> off;
  return off == "0" &&
         unique_fd{::socket(AF_INET6, SOCK_RAW | SOCK_CLOEXEC, IPPROTO_ICMPV6)}.get() >= 0 &&
         network::run_tool({network::find_tool("nft"), "-c", "-f", "-"}, ipv6_test_rules).ok();
}

/// Returns the MTU of the interface that has `address`, or 0 if no interface on this host has it.
std::uint32_t mtu_at(const std::string& address) {
  ifaddrs* all = nullptr;
  if (::getifaddrs(&all) != 0) return 0;
  std::uint32_t mtu = 0;
  const unique_fd any{::socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0)};
  for (const auto* one = all; one != nullptr; one = one->ifa_next) {
    if (one->ifa_addr == nullptr || address_text(one->ifa_addr) != address) continue;
    ifreq request{};
    std::strncpy(request.ifr_name, one->ifa_name, IFNAMSIZ - 1);
    if (::ioctl(any.get(), SIOCGIFMTU, &request) == 0)
      mtu = static_cast<std::uint32_t>(request.ifr_mtu);
  }
  ::freeifaddrs(all);
  return mtu;
}

/// Returns the size of the headers that the tunnel between hosts adds to a VM's packet.
std::uint32_t encapsulation_bytes(const network::host& here) {
  const std::uint32_t outer = here.address.find(':') == std::string::npos ? 20 : 40;
  const std::uint32_t wireguard = 8 + 32;
  const std::uint32_t vxlan = 8 + 8 + 14;
  return outer + (here.has_tunnel ? wireguard : vxlan);
}

node_network no_network(std::string reason) {
  node_network out;
  out.reason = std::move(reason);
  return out;
}

/// Like no_network(), but also removes a network that an earlier run created.
node_network remove_network(node_id self, std::string reason) {
  if (network::reconciler::remove_leftovers(self))
    spdlog::info("this node has removed its VM network from the host: {}", reason);
  return no_network(std::move(reason));
}

/// Returns the local address of the tunnel between hosts. Behind NAT, the advertised address is not
/// local, so the bind address is used.
std::string own_address(const std::string& advertised, bool is_local, const std::string& bound) {
  if (is_local) return advertised;
  if (bound != "0.0.0.0" && bound != "::") return bound;
  return advertised.find(':') == std::string::npos ? "0.0.0.0" : "::";
}

/// Uses WireGuard only if the cluster has TLS, because a tunnel key is trustworthy only if the node
/// that registers it is authenticated.
void connect_hosts(const node_config& config, network::reconciler& reconciler, network::host& here,
                   node_network& out) {
  std::string why = "the cluster has no TLS";
  if (config.tls.configured()) {
    if (auto key = reconciler.encrypt()) {
      here.has_tunnel = true;
      out.tunnel_key = std::move(*key);
      out.reason = "WireGuard between hosts, encrypted";
      return;
    } else {
      why = key.error().message;
    }
  }
  out.reason = "VXLAN between hosts, not encrypted: " + why;
  if (config.tls.configured()) spdlog::warn("VM traffic uses {}", out.reason);
}

/// Forwards a host port into the node's private namespace, so that other hosts can reach the
/// tunnel.
void forward_tunnel_port(const network::uplink& by, network::host& here, node_network& out) {
  const auto port = static_cast<std::uint16_t>(network::main_port(here));
  std::string why;
  if (here.address.find(':') != std::string::npos)
    why = "slirp4netns cannot forward IPv6 ports";
  else if (!by.add_forwards({{port, true}, false}))
    why = "port " + std::to_string(port) + " (UDP) cannot be opened";
  out.is_relayed = true;  // matters to hosts that have no WireGuard tunnel to this one
  out.is_alone = !why.empty();
  here.address = out.is_alone ? "" : "0.0.0.0";
  if (!out.is_alone) return;
  out.reason = "limited to this host: " + why;
  spdlog::warn("VMs on this host and on other hosts cannot reach each other: {}", why);
}

bool offers_backend(const node_config& config, const char* backend) {
  return config.backends.empty() ||
         std::ranges::find(config.backends, backend) != config.backends.end();
}
bool offers_qemu(const node_config& config) { return offers_backend(config, "qemu"); }

/// Returns true if the node needs no private namespace, even if an earlier run had one.
bool needs_no_namespace(const node_config& config) {
  return config.witness || config.network == "off" || config.network == "nat" || ::geteuid() == 0 ||
         may_manage_network();
}

/// Takes control of the host's VM network and detects the available features.
tl::expected<network::reconciler, error> acquire_network(const node_config& config, bool alone,
                                                         const std::string& advertise,
                                                         network::host& here, node_network& out) {
  auto reconciler = network::reconciler::acquire();
  if (!reconciler) return reconciler;
  if (alone)
    out.reason = "limited to this host: no other host can reach " + advertise;
  else
    connect_hosts(config, *reconciler, here, out);
  out.has_ipv6 = here.has_ipv6 = has_ipv6();
  return reconciler;
}

}  // namespace

network_space enter_network_space(const node_config& config) {
  if (needs_no_namespace(config)) return nullptr;
  const auto where = config.advertise.value_or(config.bind);
  if (!offers_qemu(config) || (is_loopback(where) && config.network != "routed")) return nullptr;
  // The node itself enters the namespace, so its process workloads would lose sudo and their
  // groups.
  if (offers_backend(config, "process") && config.network != "routed")
    return tl::unexpected(
        make_error(errc::unsupported,
                   "its process workloads would lose sudo and groups in a user namespace; use "
                   "--backend qemu or --network routed to give VMs a network anyway"));
  auto space = network::private_namespace::enter(config.data_dir);
  if (!space) return tl::unexpected(space.error());
  return std::make_shared<network::private_namespace>(std::move(*space));
}

namespace {

node_network open_vm_network(const node_config& config, const std::string& advertise,
                             const std::vector<std::uint16_t>& ports, const network_space& space) {
  // Remove an earlier run's namespace. Its slirp4netns would keep host ports open, including the
  // tunnel's.
  if (space && !*space && needs_no_namespace(config))
    network::private_namespace::remove_leftovers(config.data_dir);
  if (config.witness) return remove_network(config.id, "a witness runs no VMs");
  if (config.network == "off") return remove_network(config.id, "--network off");
  if (config.network == "nat") {
    auto out = remove_network(config.id, "VMs can reach external networks, but not each other");
    out.has_nat = true;
    return out;
  }
  if (!offers_qemu(config) || vm::detect_qemu().binary.empty())
    return no_network("this node does not offer QEMU");
  const auto where = parse_endpoint(advertise);
  const bool alone = !where || is_loopback(*where);
  if (alone && config.network != "routed")
    return no_network("no other host can reach " + advertise +
                      "; use --network routed or nat to give VMs a network anyway");
  if (!space) return no_network("the node is not root, and " + space.error().message);
  network::host here{.self = config.id,
                     .address = {},
                     .in_private_namespace = *space != nullptr,
                     .own_ports = ports};
  const auto mtu = alone ? 0 : mtu_at(where->host);
  if (!alone) here.address = own_address(where->host, mtu != 0, config.bind.host);
  node_network out;
  out.is_alone = alone;
  std::optional<tl::expected<network::reconciler, error>> made;
  const auto entered = vm::run_in_namespace(*space ? (*space)->path() : "", [&] {
    made.emplace(acquire_network(config, alone, advertise, here, out));
  });
  if (!entered) made.emplace(tl::unexpected(entered.error()));
  auto& reconciler = *made;
  if (!reconciler) {
    spdlog::log(config.network == "routed" ? spdlog::level::warn : spdlog::level::info,
                "VMs on this node get no IP addresses: {}", reconciler.error().message);
    return no_network(reconciler.error().message);
  }
  here.mtu = std::max(
      (mtu == 0 ? ethernet_mtu : std::min(mtu, ethernet_mtu)) - encapsulation_bytes(here), min_mtu);
  out.link_mtu = here.mtu;
  if (*space) {
    if (!alone) forward_tunnel_port((*space)->host_uplink(), here, out);
    out.reason += "; in a private network namespace, because the node is not root";
    out.space = (*space)->path();
    // The host's routes are not visible inside the namespace.
    here.cloud_router = network::cloud_router(network::routes_of_host());
  }
  out.host = std::make_unique<network::host_network>(std::move(*reconciler), std::move(here),
                                                     logger{}, *space);
  active_network = out.host.get();
  return out;
}

}  // namespace

node_network open_network(const node_config& config, const std::string& advertise,
                          const std::vector<std::uint16_t>& ports, const network_space& space) {
  auto out = open_vm_network(config, advertise, ports, space);
  const auto page = std::make_shared<const tl::expected<vm::lease_page, error>>(
      vm::lease_page::open_readonly(config.data_dir + "/lease"));
  out.floating = std::make_shared<network::floating_addresses>(
      config.id, [page] { return *page ? (*page)->current() : vm::lease_value{}; }, logger{});
  if (out.host) out.host->cover(out.floating);
  return out;
}

void node_network::describe(pb::Node& self) const {
  if (!host)
    state::set_reach(self, {.who = pb::Node::REACH_NONE, .has_ipv6 = false});
  else
    state::set_reach(
        self, {.who = is_alone ? pb::Node::REACH_HERE : pb::Node::REACH_ALL, .has_ipv6 = has_ipv6});
  if (has_nat) self.set_network("nat");
  self.set_relayed(is_relayed);
  self.set_network_reason(reason);
  self.set_tunnel_key(tunnel_key);
}

void leave_network() {
  if (auto* const ours = active_network.exchange(nullptr)) ours->leave();
}

}  // namespace blixard::apps
