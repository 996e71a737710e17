// Addresses on the user's own LANs (networks with a bridge).
//
//   192.168.1.0/24:   gateway, hosts and other machines │ ranges: VMs │ floating: services
//
// Other machines use the subnet too, so the cluster assigns addresses only from the ranges that an
// admin has set aside. Guests learn them from cloud-init; no node answers DHCP on a LAN.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string_view>

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/ip_address.hpp"
#include "runtime/state/tables/fleet.hpp"
#include "runtime/state/tables/table.hpp"

namespace blixard::state {

using range_list = google::protobuf::RepeatedPtrField<std::string>;

/// Returns the addresses at which the nodes reach each other.
[[nodiscard]] std::map<ip_address, node_id> host_addresses(const inventory& in);
[[nodiscard]] bool is_in_ranges(const range_list& ranges, const ip_address& address);
[[nodiscard]] bool has_subnet(const pb::Network& lan) noexcept;
/// Returns true if VMs get addresses of this IP version from a range.
[[nodiscard]] bool has_range(const pb::Network& lan, bool is_6);
[[nodiscard]] pb::LanSettings lan_settings_of(const pb::Network& lan);

/// Returns a free address from the LAN's ranges. The search starts at the place `number`, so that a
/// released address stays unused for a while.
[[nodiscard]] std::optional<ip_address> next_lan_address(const machine::tables& t,
                                                         const pb::Network& lan, bool is_6,
                                                         std::uint64_t number);
/// Returns how many more VMs can get an address from the IPv4 ranges or, if there are none, from
/// the IPv6 ranges.
[[nodiscard]] std::uint64_t free_lan_addresses(const fleet& all, const pb::Network& lan);

// The following checks return false and set the error in `answer` if they fail.

struct wanted_lan_address {
  std::string_view text;
  bool is_6 = false;
  vm_id vm;  // 0 for a new VM
};
[[nodiscard]] bool check_lan_address(const command_context& w, const pb::Network& lan,
                                     const wanted_lan_address& wanted, pb::Answer& answer);
/// Checks the address settings of a network, and converts them to canonical form. A routed network
/// must not have those of a LAN. `given` holds the settings that the command names.
[[nodiscard]] bool check_lan_settings(const command_context& w, pb::Network& network,
                                      const pb::Network& given, pb::Answer& answer);
/// Checks that VMs and services can keep their addresses if the LAN changes from `old` to `now`.
[[nodiscard]] bool check_addresses_stay_valid(const command_context& w, const pb::Network& old,
                                              const pb::Network& now, pb::Answer& answer);

/// Copies the LAN's new settings to its VMs, whose guests get them at their next start.
void update_lan_settings_of_vms(const command_context& w, const pb::Network& old,
                                const pb::Network& now);

}  // namespace blixard::state
