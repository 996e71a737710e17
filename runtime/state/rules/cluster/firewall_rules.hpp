// Firewall rules between VMs. By default, VMs can reach each other only if they belong to the same
// tenant and are on the same network. A rule allows or denies additional traffic in one direction.
// A deny rule overrides every allow rule.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/permissions.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::state {

/// Returns true if the rule applies to traffic to this NIC of the VM.
[[nodiscard]] bool is_target(const pb::Rule& rule, const pb::Vm& vm, const pb::Nic& nic);
/// Returns true if the rule applies to traffic from this NIC of the VM. Always false for a rule
/// whose source is an address range.
[[nodiscard]] bool is_source(const pb::Rule& rule, const pb::Vm& vm, const pb::Nic& nic);
/// Returns true if the rule covers the protocol ("tcp", "udp", "icmp" or "any") and the port.
[[nodiscard]] bool matches_service(const pb::Rule& rule, std::string_view protocol,
                                   std::uint32_t port);

/// Returns the names of the rules that apply only on that network.
[[nodiscard]] std::vector<std::string> rules_of_network(const machine::tables& t,
                                                        std::string_view network);
/// Fills in pb::Rule.warning for the response to `rule create`.
void show_rule_warning(const machine::tables& t, const permissions& caller, pb::Rule& rule);

}  // namespace blixard::state
