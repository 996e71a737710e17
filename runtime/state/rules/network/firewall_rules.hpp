// Firewall rules. A rule protects some VMs of its tenant, and allows or denies their traffic from
// peers (inbound) or to peers (outbound). A new connection must pass the outbound side of its
// source and the inbound side of its destination. On each side, a deny rule overrides every allow
// rule, and the network's policy decides if no rule matches.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/ip_address.hpp"
#include "runtime/state/core/permissions.hpp"
#include "runtime/state/tables/table.hpp"
#include "runtime/state/tables/table_list.hpp"

namespace blixard::state {

/// The value of pb::Node.network for a node that runs with --network nat.
inline constexpr std::string_view user_mode_network = "nat";

/// Returns true if the rule protects this NIC of the VM, provided that its network has a firewall.
[[nodiscard]] bool is_protected(const pb::Rule& rule, const pb::Vm& vm, const pb::Nic& nic);
/// Returns true if this NIC of the VM is a peer. Always false if the rule's peers are addresses.
[[nodiscard]] bool is_peer(const pb::Rule& rule, const pb::Vm& vm, const pb::Nic& nic);
/// Returns the rule's peer addresses of one IP version, if it has any. A deny rule with an IPv4
/// prefix also covers the corresponding addresses in `range6`, the cluster's IPv6 range.
[[nodiscard]] std::optional<ip_range> peer_prefix(const pb::Rule& rule, std::string_view range6,
                                                  bool is_6);

struct vm_nic {
  const pb::Vm& vm;
  const pb::Nic& nic;
};
/// Returns true if an inbound rule of `to` allows traffic from the assigned addresses of `from`,
/// and no single deny rule overrides it.
[[nodiscard]] bool rules_admit(const rule_table::tree& rules, const vm_nic& from, const vm_nic& to,
                               std::string_view range6);

// As pb::Rule.protocol.
inline constexpr std::string_view tcp = "tcp";
inline constexpr std::string_view udp = "udp";
inline constexpr std::string_view icmp = "icmp";

/// Returns true if the rule covers the protocol ("tcp", "udp", "icmp" or "any") and the port.
[[nodiscard]] bool matches_port(const pb::Rule& rule, std::string_view protocol,
                                std::uint32_t port);

/// Returns false and sets the error in `answer` if a node cannot filter or forward VM traffic or,
/// with `on_bridges`, cannot filter it on bridges.
[[nodiscard]] bool check_enforceable(const command_context& w, bool on_bridges, pb::Answer& answer);

/// Returns "rule 'db-in'".
[[nodiscard]] std::string rule_label(std::string_view name);
/// Returns the rule that a command names, or null. Below tenant_names_level, the tenant is ignored.
[[nodiscard]] const pb::Rule* find_rule(const machine::tables& t, std::string_view tenant,
                                        std::string_view name);
/// Returns the rule that `rule delete` means, with the errors of find_policy().
[[nodiscard]] tl::expected<const pb::Rule*, error> rule_to_delete(const machine::tables& t,
                                                                  const pb::Command& c,
                                                                  const permissions& caller);
/// Returns the rules that apply only on that network.
[[nodiscard]] std::vector<const pb::Rule*> rules_of_network(const machine::tables& t,
                                                            std::string_view network);
/// Returns why the rule has no effect, whichever VMs exist, or an empty string.
[[nodiscard]] std::string warning_for(const pb::Rule& r, const rule_table& rules,
                                      const network_table& networks);

/// For the step to host_protection_level. Earlier releases stored pb::Rule.host_access as an
/// unknown field, whoever had set it.
void clear_unchecked_host_access(machine::tables& t);

}  // namespace blixard::state
