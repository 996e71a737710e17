// What the cluster says of its networks, and what a host is: all that a node's part follows from.
#pragma once

#include <compare>
#include <cstdint>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "messages/domain/vm_replicas.hpp"
#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/hash_text.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/state/core/network_status.hpp"
#include "runtime/state/tables/host_view.hpp"

namespace blixard::network {

/// As the replicated state has it. Objects are immutable and shared with it.
struct picture : state::host_view {
  picture() = default;
  explicit picture(state::host_view now);

  /// By name; the default one is among them, whether somebody has changed it or not.
  std::vector<std::shared_ptr<const pb::Network>> networks;

  /// Calls `f(const pb::Vm&)` for those that are on a network, by id, as they run now.
  template <class F>
  void each_vm(F&& f) const {
    vms.for_each([&](const state::vm_item& i) {
      if (i.vm->nics().empty()) return;
      if (i.vm->outgrown())
        f(as_it_runs_here(*i.vm));
      else
        f(*i.vm);
    });
  }
  [[nodiscard]] bool has_vms() const;
};

struct host_port {
  std::uint16_t number = 0;
  bool udp = false;
  friend auto operator<=>(const host_port&, const host_port&) = default;
};

struct host {
  node_id self;
  std::string address;       // by which other hosts reach it; empty: none does; "0.0.0.0": by any
  std::uint32_t mtu = 1450;  // of links to VMs and between hosts
  bool has_tunnel = false;   // to nodes that have one, too: tunnel.hpp
  bool has_ipv6 = false;
  bool is_own_space =
      false;  // a namespace of the node's (private_namespace.hpp), not the host itself
  /// On which the cluster itself listens here: guests do not get there.
  std::vector<std::uint16_t> own_ports;
  std::map<host_port, std::string> taken;  // ports that programs of the host have: these keep them
  /// Networks that are not on this host, since it has addresses of theirs from others.
  std::set<std::string> absent;
  std::map<std::string, std::uint32_t> bridges;  // those that networks name, and their MTU
  /// Links of this host between which it forwards nothing, since it did not before there were VMs.
  /// By IPv4, and by IPv6.
  std::set<std::string> apart4, apart6;
  /// The hardware addresses of the bridges among them: frames for others only cross a bridge.
  std::map<std::string, std::string> bridge_macs;
  /// The kernel can count what each VM asks, and how many connections it has: so many at most.
  bool counts_guests = true;
  std::uint32_t connections_max = 65'536;
  std::string
      cloud_router;  // with what a cloud has for its own machines (cloud_metadata.hpp); empty: none

  friend bool operator==(const host&, const host&) = default;
};

/// Whether it has its IPv6 address where it is.
[[nodiscard]] inline bool has_ipv6(const picture& all, const pb::Vm& vm) {
  const auto* node = all.nodes->find(node_id{vm.node()});
  return node != nullptr && state::reach_of(*node->info).has_ipv6;
}

/// The links between the hosts: as it is, and encrypted.
inline constexpr const char* overlay = "bx0";
inline constexpr int overlay_port = 4789;
inline constexpr const char* tunnel_link = "bx1";
inline constexpr int tunnel_port = 7700;
/// The one that every node has of them: with its address, and a word about whose it is.
[[nodiscard]] inline const char* main_link(const host& here) {
  return here.has_tunnel ? tunnel_link : overlay;
}
/// Where its packets arrive (UDP).
[[nodiscard]] inline int main_port(const host& here) {
  return here.has_tunnel ? tunnel_port : overlay_port;
}
/// Links of VMs begin with it.
inline constexpr const char* tap_prefix = "bxt";
/// Of the host's side of each: its hardware address.
inline constexpr std::string_view gateway_mac{"\x02\xbb\xff\xff\xff\xff", 6};
/// One VLAN behind a bridge of the host's: a bridge of ours, and the link between the two.
struct vlan {
  std::string behind;
  std::uint32_t number = 0;

  [[nodiscard]] std::string bridge() const { return "bxb" + name(); }
  [[nodiscard]] std::string link() const { return "bxl" + name(); }
  friend auto operator<=>(const vlan&, const vlan&) = default;

 private:
  /// Links have short names.
  [[nodiscard]] std::string name() const {
    const auto hash =
        static_cast<std::uint32_t>(hash_text(behind + "/" + std::to_string(number)) >> 32U);
    return hex_of({reinterpret_cast<const char*>(&hash), sizeof hash});
  }
};
/// Whether it is that prefix and eight hexadecimal digits.
[[nodiscard]] inline bool is_link_of_kind(std::string_view link, std::string_view prefix) {
  return link.starts_with(prefix) && link.size() == prefix.size() + 8 &&
         link.find_first_not_of("0123456789abcdef", prefix.size()) == std::string_view::npos;
}
[[nodiscard]] inline bool is_tap(std::string_view link) {
  return is_link_of_kind(link, tap_prefix);
}
/// Links of others may begin as ours do.
[[nodiscard]] inline bool is_our_link(std::string_view link) {
  return link == overlay || link == tunnel_link || is_tap(link) || is_link_of_kind(link, "bxb") ||
         is_link_of_kind(link, "bxl");
}
/// By which routes and routing rules of ours are known among others of the host.
inline constexpr int route_protocol = 77;

}  // namespace blixard::network
