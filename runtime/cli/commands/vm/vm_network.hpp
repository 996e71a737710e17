// The networks of a VM: what `vm create` takes, and how a VM shows what it has (INTERNAL).
#pragma once

#include <string>

#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

inline constexpr flag_spec on_network{
    .name = "--network",
    .value = "NET",
    .help = "network of the VM, or bridge:LINK of the hosts [default]",
    .kind = completes::name,
    .repeated = true};
inline constexpr flag_spec with_address{.name = "--ip",
                                        .value = "ADDRESS",
                                        .help = "its address on that network [the next free one]",
                                        .repeated = true};
inline constexpr flag_spec with_mac{.name = "--mac",
                                    .value = "ADDRESS",
                                    .help = "its MAC address on that network [one of the cluster]",
                                    .repeated = true};
inline constexpr flag_spec with_uuid{
    .name = "--uuid",
    .value = "UUID",
    .help = "the machine's UUID, as its guest sees it [a new one]"};
inline constexpr flag_spec publish{
    .name = "--publish",
    .value = "HOST:GUEST",
    .help = "make a port of the VM reachable on every node; add /udp for UDP",
    .repeated = true};

/// --network, --ip and --publish.
inline constexpr flag_spec reach{.name = "--reach",
                                 .value = "VM:PORT",
                                 .help = "say why it does not reach that VM; also TENANT/VM:PORT"};

namespace build {
[[nodiscard]] checked add_networks(const invocation& i, pb::VmSpec& spec);
/// --mac, in the order of the networks, and --uuid.
[[nodiscard]] checked add_identity(const invocation& i, pb::VmSpec& spec);
/// --no-publish: the ports, by their number on the nodes.
[[nodiscard]] checked fill_unpublished(const invocation& i, pb::VmSpec& gone);
/// What --reach asks.
[[nodiscard]] checked fill_reach(const invocation& i, pb::VmReach& query);
}  // namespace build

/// "10.77.0.5", or "10.77.0.5, 10.88.0.5 (shop)".
[[nodiscard]] std::string addresses_text(const pb::Vm& vm);
/// For `vm show`: its addresses, or why its guest does not have them.
[[nodiscard]] std::string address_line(const pb::Vm& vm);
/// Whether the guest has the network cards that these addresses belong to.
[[nodiscard]] bool has_links(const pb::Vm& vm);
[[nodiscard]] std::string addresses6_text(const pb::Vm& vm);
/// Of all its cards, where one was given; else empty.
[[nodiscard]] std::string given_macs_text(const pb::Vm& vm);
[[nodiscard]] std::string published_text(const pb::VmSpec& spec);
[[nodiscard]] json nics_json(const pb::Vm& vm);
[[nodiscard]] json published_json(const pb::VmSpec& spec);

}  // namespace blixard::cli
