// Networks of VMs: which addresses there are, and who gets which.
//
//   10.77.0.0/16   .0.1 the gateway, the same on every node │ VMs │ .240.0 on: the nodes themselves
//
// A VM gets an address on each of its networks with its create, and keeps it until it is deleted:
// the next free one behind that of the VM before, so that an address that was given back rests as
// long as possible. The network `default` is simply there; it is stored once somebody has changed
// it. It is also where the nodes have addresses, in its last sixteenth.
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

/// The network that is there before anybody has said anything about it.
[[nodiscard]] pb::Network usual_network();

/// The one of that name; nothing: there is none.
[[nodiscard]] std::optional<pb::Network> network_of(const machine::tables& t,
                                                    std::string_view name);

/// "bridge:br0" is the LAN behind that bridge of the hosts, without a network of that name.
/// Nothing: it is no such name.
[[nodiscard]] std::optional<pb::Network> bridge_itself(std::string_view name);

/// What a subnet's addresses are for.
class address_plan {
 public:
  /// Of a network whose VMs get their addresses from others there is none.
  [[nodiscard]] static std::optional<address_plan> of(const pb::Network& network);

  [[nodiscard]] const ipv4_range& subnet() const noexcept { return subnet_; }
  [[nodiscard]] ipv4 gateway() const noexcept { return subnet_.first + 1; }
  /// Where nodes have theirs; only in the default network.
  [[nodiscard]] const std::optional<ipv4_range>& nodes() const noexcept { return nodes_; }
  /// Whether a VM may have it that asks for it.
  [[nodiscard]] bool is_for_vms(ipv4 address) const noexcept;
  /// The first from `from` on, going round, that nobody has and that is not reserved.
  [[nodiscard]] std::optional<ipv4> next_free(const address_book::taken& taken, ipv4 from) const;
  /// How many next_free() can still give.
  [[nodiscard]] std::uint64_t free(const address_book::taken& taken) const;

 private:
  ipv4_range subnet_;
  std::optional<ipv4_range> nodes_;
  std::vector<ipv4_range> kept_;  // from VMs that do not ask; in order, apart from each other
};

/// The address of each node in the default network. A node's is that of its id (10.77.255.3 of node
/// 3) unless the range is too small for that. Those that find no room have none.
[[nodiscard]] std::map<node_id, ipv4> node_addresses(const inventory& in, const address_plan& plan);

/// The cluster gets a range of IPv6 addresses of its own, in which each VM has one beside its
/// first.
void give_range(const at_work& w, cluster_id cluster);

/// 02:bb and the address, as six bytes.
[[nodiscard]] std::string mac_of(ipv4 address);

/// Gives a VM the addresses that its spec asks for and checks what it publishes; otherwise the
/// answer says why not. On networks that it was on it keeps those that it has.
[[nodiscard]] bool give_addresses(const at_work& w, pb::Vm& vm, pb::Answer& answer);
/// An address that `vm set` gives alone becomes that on the network which it is of. False: the VM
/// is on no such one, as the answer says.
[[nodiscard]] bool place_addresses(const at_work& w, const pb::VmSet& request, pb::VmSpec& spec,
                                   pb::Answer& answer);
/// What give_addresses does, to a VM of the first release, which starts all the same where there is
/// none.
void adopt_addresses(const at_work& w, pb::Vm& vm);

}  // namespace blixard::state
