// The inputs for planning a host's network: the cluster's desired state and the properties of the
// host. Also defines the names and ports of the node's interfaces.
#pragma once

#include <compare>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "messages/domain/networks.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/hash_text.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/state/core/network_status.hpp"
#include "runtime/state/tables/host_view.hpp"

namespace blixard::network {

struct host_port {
  std::uint16_t number = 0;
  bool udp = false;
  friend auto operator<=>(const host_port&, const host_port&) = default;
};
[[nodiscard]] inline host_port host_port_of(const pb::PublishedPort& port) {
  return {static_cast<std::uint16_t>(port.host()), port.udp()};
}

/// The pointers are valid as long as the desired_state is.
struct service_vms {
  const pb::Service* service = nullptr;
  std::vector<const pb::Vm*> selected;
};

/// The most that a change of the replicated state means for one host.
enum class state_change : std::uint8_t {
  none,
  distant,  // only VMs that are not nearby have changed, so the plan's layout stays (planner.hpp)
  nearby
};

/// One host's view of the replicated state. Its objects are immutable and shared with the state
/// machine.
///
/// A VM is *nearby* if it runs on this host or is migrating to it, or if the host forwards
/// connections to it: it has a published port, or a service selects it.
class desired_state : public state::host_view {
 public:
  /// `old` is null for a new VM, and `now` for a deleted one.
  using vm_listener = std::function<void(const pb::Vm* old, const pb::Vm* now)>;

  explicit desired_state(node_id self) : self_(self) {}

  /// Moves to a later view, and reports each VM whose networking has changed. The cost is
  /// proportional to the difference, plus the nearby VMs if a service has changed.
  state_change advance(state::host_view now, const vm_listener& on_change);

  /// Sorted by name. Always includes the default network, even if it has never been modified.
  std::vector<std::shared_ptr<const pb::Network>> networks;

  /// Calls `f(const pb::Vm&)` for each nearby VM that has a NIC, in id order. Passes the
  /// configuration with which the VM currently runs.
  template <class F>
  void each_nearby_vm(F&& f) const {
    for (const auto& [id, vm] : nearby_)
      if (vm->outgrown())
        f(with_effective_spec(*vm));
      else
        f(*vm);
  }
  /// Returns true if any VM of the cluster has a NIC.
  [[nodiscard]] bool has_vms() const noexcept { return vms_with_nics_ != 0; }
  /// Returns the NIC's network, or an empty message if it does not exist.
  [[nodiscard]] std::shared_ptr<const pb::Network> network_of(const pb::Nic& nic) const;
  /// Returns the cluster's IPv6 range, or an empty string if it has none yet.
  [[nodiscard]] std::string range6() const;
  /// Returns the services, with the VMs that they select.
  [[nodiscard]] std::vector<service_vms> services() const;
  /// Returns the ports that services publish on every host.
  [[nodiscard]] std::set<host_port> service_ports() const;

 private:
  void index_tables();
  /// Calls `f(const pb::Service&)` for each service that selects the VM.
  template <class F>
  void each_service_of(const pb::Vm& vm, F&& f) const;
  /// Adds the VM to `nearby_` if it is nearby, and then returns true.
  bool add_if_nearby(const state::vm_item& item);

  node_id self_;
  std::map<vm_id, state::vm_ptr> nearby_;
  std::int64_t vms_with_nics_ = 0;
  /// Keyed by the first label of the selector. The keys are views of the services.
  std::multimap<std::pair<std::string_view, std::string_view>, const pb::Service*> services_;
};

struct host {
  node_id self;
  /// The local address for traffic between hosts. Empty if no other host can reach this one;
  /// "0.0.0.0" means any address.
  std::string address;
  std::uint32_t mtu = 1450;  // for VM interfaces and tunnel interfaces
  bool has_tunnel = false;   // uses WireGuard to nodes that also have it (tunnel.hpp)
  bool has_ipv6 = false;
  /// The network is in a private namespace (private_namespace.hpp), not in the host's.
  bool in_private_namespace = false;
  /// TCP ports on which the node itself listens. Guests cannot reach them.
  std::vector<std::uint16_t> own_ports;
  /// Ports that host programs use, with the program's name. These ports are not forwarded to VMs.
  std::map<host_port, std::string> taken;
  /// The host's own addresses that lie in a floating range. No service may take them over.
  std::set<std::string> not_floating;
  /// Networks that are unavailable on this host because of conflicting addresses or routes.
  std::set<std::string> unavailable_networks;
  std::map<std::string, std::uint32_t> bridges;  // MTU of each bridge that VMs use
  /// Host interfaces between which IPv4 or IPv6 forwarding stays blocked, because the host was not
  /// a router before the node enabled forwarding.
  std::set<std::string> isolated4, isolated6;
  /// MAC addresses of the bridges among those interfaces. A frame for any other MAC address is
  /// bridged, not routed.
  std::map<std::string, std::string> bridge_macs;
  /// Whether the kernel supports per-VM rate and connection limits, and the connection limit per
  /// VM.
  bool supports_guest_limits = true;
  std::uint32_t connections_max = 65'536;
  bool has_bridge_firewall = true;  // the kernel can track connections on bridges
  /// The taps of VMs that are arriving by live migration, or have just arrived. This host has not
  /// seen the start of their connections.
  std::set<std::string> arrivals;
  /// A router that serves cloud metadata (cloud_metadata.hpp); empty if there is none.
  std::string cloud_router;

  friend bool operator==(const host&, const host&) = default;
};

/// Returns true if the VM's current node supports IPv6.
[[nodiscard]] inline bool has_ipv6(const state::host_view& all, const pb::Vm& vm) {
  const auto* node = all.nodes->find(node_id{vm.node()});
  return node != nullptr && state::reach_of(*node->info).has_ipv6;
}

/// The tunnel interfaces between hosts: plain VXLAN and encrypted WireGuard.
inline constexpr const char* overlay = "bx0";
inline constexpr const char* tunnel_link = "bx1";
/// Returns the tunnel interface that always exists on this node. It has the node's address and the
/// alias that marks its owner.
[[nodiscard]] inline const char* main_link(const host& here) {
  return here.has_tunnel ? tunnel_link : overlay;
}
/// Returns the UDP port of main_link().
[[nodiscard]] inline int main_port(const host& here) {
  return here.has_tunnel ? tunnel_port : overlay_port;
}
/// The name prefix of VM interfaces.
inline constexpr const char* tap_prefix = "bxt";
/// The MAC address of the host side of every routed VM interface.
inline constexpr std::string_view gateway_mac{"\x02\xbb\xff\xff\xff\xff", 6};
/// A VLAN on one of the host's bridges. The node creates a bridge for the VLAN, and a VLAN
/// interface that connects the two bridges.
struct vlan {
  std::string parent;
  std::uint32_t number = 0;

  [[nodiscard]] std::string bridge() const { return "bxb" + name(); }
  [[nodiscard]] std::string link() const { return "bxl" + name(); }
  friend auto operator<=>(const vlan&, const vlan&) = default;

 private:
  /// A hash, because the length of interface names is limited.
  [[nodiscard]] std::string name() const {
    const auto hash =
        static_cast<std::uint32_t>(hash_text(parent + "/" + std::to_string(number)) >> 32U);
    return hex_encode({reinterpret_cast<const char*>(&hash), sizeof hash});
  }
};
/// Returns true if the name consists of `prefix` and eight hexadecimal digits.
[[nodiscard]] inline bool is_link_of_kind(std::string_view link, std::string_view prefix) {
  return link.starts_with(prefix) && link.size() == prefix.size() + 8 &&
         link.find_first_not_of("0123456789abcdef", prefix.size()) == std::string_view::npos;
}
[[nodiscard]] inline bool is_tap(std::string_view link) {
  return is_link_of_kind(link, tap_prefix);
}
/// Checks the whole name, because other programs' interfaces may have the same prefix.
[[nodiscard]] inline bool is_our_link(std::string_view link) {
  return link == overlay || link == tunnel_link || is_tap(link) || is_link_of_kind(link, "bxb") ||
         is_link_of_kind(link, "bxl");
}
/// The protocol number that marks our routes and routing rules.
inline constexpr int route_protocol = 77;

}  // namespace blixard::network
