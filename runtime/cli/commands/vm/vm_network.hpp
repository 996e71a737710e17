// The network flags of `vm create`, `vm set` and `vm explain`, and the formatting of a VM's
// addresses and published ports (internal to the CLI).
#pragma once

#include <string>

#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

inline constexpr flag_spec on_network{
    .name = "--network",
    .value = "NET",
    .help = "network for each NIC of the VM, or bridge:NAME for a bridge on the hosts [default]",
    .kind = completes::name,
    .repeated = true};
inline constexpr flag_spec with_address{
    .name = "--ip",
    .value = "ADDRESS",
    .help = "IPv4 address, one for each --network in order [the next free address]",
    .repeated = true};
inline constexpr flag_spec with_mac{
    .name = "--mac",
    .value = "ADDRESS",
    .help = "MAC address, one for each --network in order [generated]",
    .repeated = true};
inline constexpr flag_spec with_uuid{
    .name = "--uuid", .value = "UUID", .help = "machine UUID that the guest sees [generated]"};
inline constexpr flag_spec publish{
    .name = "--publish",
    .value = "HOST:GUEST",
    .help = "forward a port on every host in the cluster to a guest port; add /udp for UDP",
    .repeated = true};

/// A flag of `vm explain`.
inline constexpr flag_spec reach{
    .name = "--reach",
    .value = "VM:PORT",
    .help = "explain whether the VM can connect to this port of another VM; also TENANT/VM:PORT"};

namespace build {
/// Parses --network, --ip and --publish.
[[nodiscard]] checked add_networks(const invocation& i, pb::VmSpec& spec);
/// Parses --mac, whose values follow the order of the networks, and --uuid.
[[nodiscard]] checked add_identity(const invocation& i, pb::VmSpec& spec);
/// Parses --no-publish, and adds the host ports that it names to `removed`.
[[nodiscard]] checked fill_unpublished(const invocation& i, pb::VmSpec& removed);
/// Parses --reach into a reachability query.
[[nodiscard]] checked fill_reach(const invocation& i, pb::VmReach& query);
}  // namespace build

/// Returns text such as "10.77.0.5" or "10.77.0.5, 10.88.0.5 (shop)".
[[nodiscard]] std::string addresses_text(const pb::Vm& vm);
/// Returns the address line of `vm show`: the VM's addresses, or why the guest does not have them
/// yet.
[[nodiscard]] std::string address_line(const pb::Vm& vm);
/// Returns true if the guest has the NICs to which the VM's addresses belong.
[[nodiscard]] bool guest_has_nics(const pb::Vm& vm);
[[nodiscard]] std::string addresses6_text(const pb::Vm& vm);
/// Lists the MAC addresses of all NICs if the user chose at least one of them. Otherwise empty.
[[nodiscard]] std::string given_macs_text(const pb::Vm& vm);
[[nodiscard]] std::string published_text(const pb::VmSpec& spec);
[[nodiscard]] json nics_json(const pb::Vm& vm);
[[nodiscard]] json published_json(const pb::VmSpec& spec);

}  // namespace blixard::cli
