// VM networks, and the addresses of those that the hosts route. For LANs, see lans.hpp.
//
//   10.77.0.0/16:   .0.1 gateway (the same on every node) │ VMs │ from .240.0: nodes
//
// A VM gets an address on each of its networks when it is created, and keeps it until it is
// deleted. It gets the next free address after that of the previous VM, so that a released address
// stays unused for as long as possible. The network `default` always exists, but is stored only
// after it has been changed. Its last sixteenth holds the addresses of the nodes.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "messages/domain/vm_defaults.hpp"
#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/ip_address.hpp"
#include "runtime/base/text/ipv4.hpp"
#include "runtime/state/core/address_book.hpp"
#include "runtime/state/core/inventory.hpp"
#include "runtime/state/tables/table.hpp"

namespace blixard::state {

/// Returns the default network with its initial settings.
[[nodiscard]] pb::Network initial_default_network();

/// Returns the network with that name, or nothing if it does not exist.
[[nodiscard]] std::optional<pb::Network> network_of(const machine::tables& t,
                                                    std::string_view name);

/// Parses a name such as "bridge:br0", which refers directly to the LAN behind that host bridge and
/// needs no stored network. Returns nothing for any other name.
[[nodiscard]] std::optional<pb::Network> parse_bridge_network(std::string_view name);

/// Fills in pb::Node.missing_networks.
void find_missing_networks(const machine::tables& t, pb::Node& node);
/// Does that for all nodes.
void update_missing_networks(const command_context& w);
/// Returns the networks that assign addresses, and have none left.
[[nodiscard]] std::vector<std::string> full_networks(const machine::tables& t);
/// Like network_of(), but also accepts a name such as "bridge:br0".
[[nodiscard]] std::optional<pb::Network> network_or_bridge(const machine::tables& t,
                                                           std::string_view name);
/// Returns the network whose subnet contains the address. The default network's IPv6 subnet
/// contains the IPv6 addresses of all routed networks.
[[nodiscard]] std::optional<pb::Network> network_with(const machine::tables& t,
                                                      const ip_address& address);

/// Returns "network 'shop'".
[[nodiscard]] std::string network_label(std::string_view name);
void refuse_unknown_network(std::string_view name, pb::Answer& answer);

/// Divides a subnet into addresses for the gateway, VMs, nodes and reserved ranges.
class address_plan {
 public:
  /// Returns nothing for a LAN.
  [[nodiscard]] static std::optional<address_plan> of(const pb::Network& network);

  [[nodiscard]] const ipv4_range& subnet() const noexcept { return subnet_; }
  [[nodiscard]] ipv4 gateway() const noexcept { return subnet_.first + 1; }
  /// The range for node addresses. Only the default network has one.
  [[nodiscard]] const std::optional<ipv4_range>& nodes() const noexcept { return nodes_; }
  /// Returns true if a VM may request this address explicitly.
  [[nodiscard]] bool is_for_vms(ipv4 address) const noexcept;
  /// Returns the first address at or after `from` that is neither taken nor reserved, wrapping
  /// around at the end of the subnet.
  [[nodiscard]] std::optional<ipv4> next_free(const address_book::taken& taken, ipv4 from) const;
  /// Returns how many addresses next_free() can still allocate.
  [[nodiscard]] std::uint64_t free(const address_book::taken& taken) const;

 private:
  ipv4_range subnet_;
  std::optional<ipv4_range> nodes_;
  std::vector<ipv4_range> excluded_;  // never allocated automatically; sorted and disjoint
};

/// Returns each node's address in the default network. The address is derived from the node id
/// (10.77.255.3 for node 3) unless the range is too small for that. If the range is full, the
/// remaining nodes get no address.
[[nodiscard]] std::map<node_id, ipv4> node_addresses(const inventory& in, const address_plan& plan);

/// Assigns the cluster its own IPv6 range. Each VM has an address in that range in addition to its
/// first address.
void assign_ipv6_range(const command_context& w, cluster_id cluster);

/// Returns the six-byte MAC address for an IPv4 address: 02:bb followed by the address.
[[nodiscard]] std::string mac_of(ipv4 address);

}  // namespace blixard::state
