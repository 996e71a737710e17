// Who may reach whom. VMs of one tenant on one network reach each other, others do not; a rule
// opens one way more, or shuts one. What is shut stays so, whatever opens it.
#pragma once

#include <string_view>

#include "messages/schema/cluster.pb.h"

namespace blixard::state {

/// The rule is about ways to that VM, on that link of it.
[[nodiscard]] bool is_target(const pb::Rule& rule, const pb::Vm& vm, const pb::Nic& nic);
/// The rule is about ways from that VM; never where it is about addresses.
[[nodiscard]] bool is_source(const pb::Rule& rule, const pb::Vm& vm, const pb::Nic& nic);
/// "tcp" | "udp" | "icmp" | "any"
[[nodiscard]] bool is_about(const pb::Rule& rule, std::string_view protocol, std::uint32_t port);

}  // namespace blixard::state
