// The flag `vm explain --reach`, and the formatting of a VM's addresses and published ports
// (internal to the CLI).
#pragma once

#include <string>

#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

/// Flags of `vm explain`.
inline constexpr flag_spec reach{
    .name = "--reach",
    .value = "VM:PORT",
    .help =
        "explain whether the VM can connect to this port of another VM; also TENANT/VM:PORT or "
        "ADDRESS:PORT, with /udp, or without a port for ping"};
inline constexpr flag_spec reach_from{
    .name = "--from-address",
    .value = "ADDRESS",
    .help = "with --reach :PORT: explain whether this client can connect to the VM's port"};
inline constexpr flag_spec reach_ipv6{.name = "--ipv6", .help = "with --reach: connect over IPv6"};

using published_ports = google::protobuf::RepeatedPtrField<pb::PublishedPort>;

namespace build {
/// Parses --reach into a reachability query.
[[nodiscard]] checked fill_reach(const invocation& i, pb::VmReach& query);
[[nodiscard]] checked parse_published_ports(const invocation& i, published_ports& to);
}  // namespace build

/// Returns text such as "10.77.0.5" or "10.77.0.5, 10.88.0.5 (shop)".
[[nodiscard]] std::string addresses_text(const pb::Vm& vm);
/// Returns the address line of `vm show`: the VM's addresses, or why the guest does not have them
/// yet.
[[nodiscard]] std::string address_line(const pb::Vm& vm);
/// Returns true if the guest has the NICs to which the VM's addresses belong.
[[nodiscard]] bool guest_has_nics(const pb::Vm& vm);
[[nodiscard]] std::string addresses6_text(const pb::Vm& vm);
[[nodiscard]] std::string macs_text(const pb::Vm& vm);
/// Empty if no NIC has a name.
[[nodiscard]] std::string nic_names_text(const pb::Vm& vm);
[[nodiscard]] std::string published_text(const published_ports& ports);
[[nodiscard]] json nics_json(const pb::Vm& vm);
[[nodiscard]] json published_json(const published_ports& ports);

/// Returns the addresses that the guest reports, except for those that the cluster has assigned.
[[nodiscard]] std::string reported_addresses_text(const pb::Vm& vm);
/// Returns the addresses for `vm list`, with a reported one in place of an unknown one.
[[nodiscard]] std::string address_cell(const pb::Vm& vm);
/// Returns what keeps the VM from its networks, or an empty string.
[[nodiscard]] std::string down_links_text(const pb::Vm& vm);
/// Returns a note if the guest cannot be told its assigned address, or an empty string.
[[nodiscard]] std::string manual_address_note(const pb::Vm& vm);
/// Returns true if `vm set` changes something that the guest gets from cloud-init.
[[nodiscard]] bool changes_guest_settings(const invocation& i);
/// Says when and whether such a change reaches the guest. Empty if there is nothing to add.
[[nodiscard]] std::string guest_settings_note(const invocation& i, const pb::Vm& before,
                                              pb::Vm after);

}  // namespace blixard::cli
