// VM networks and the allocation of their addresses.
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

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/ipv4.hpp"
#include "runtime/state/core/address_book.hpp"
#include "runtime/state/core/inventory.hpp"
#include "runtime/state/tables/table.hpp"

namespace blixard::state {

inline constexpr std::string_view default_network = "default";

/// Returns the default network with its initial settings.
[[nodiscard]] pb::Network initial_default_network();

/// Returns the network with that name, or nothing if it does not exist.
[[nodiscard]] std::optional<pb::Network> network_of(const machine::tables& t,
                                                    std::string_view name);

/// Parses a name such as "bridge:br0", which refers directly to the LAN behind that host bridge and
/// needs no stored network. Returns nothing for any other name.
[[nodiscard]] std::optional<pb::Network> parse_bridge_network(std::string_view name);

/// Divides a subnet into addresses for the gateway, VMs, nodes and reserved ranges.
class address_plan {
 public:
  /// Returns nothing for a network whose addresses are not assigned by the cluster.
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

/// Assigns the addresses that the VM's spec requests and validates its published ports. The VM
/// keeps its addresses on networks that it is already on. On failure, writes the error to `answer`
/// and returns false.
[[nodiscard]] bool assign_addresses(const command_context& w, pb::Vm& vm, pb::Answer& answer);
/// Matches each address that `vm set` gives without a network to the NIC whose subnet contains it.
/// If there is no such NIC, writes the error to `answer` and returns false.
[[nodiscard]] bool match_addresses_to_nics(const command_context& w, const pb::VmSet& request,
                                           pb::VmSpec& spec, pb::Answer& answer);
/// Like assign_addresses, for a VM created by the first release. If no address is available, the VM
/// still starts, without one.
void adopt_addresses(const command_context& w, pb::Vm& vm);

}  // namespace blixard::state
