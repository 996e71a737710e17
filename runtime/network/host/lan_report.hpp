// Finds out what this host can do on the user's LANs, for the node's record in the cluster state.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "runtime/network/host/kernel_state.hpp"
#include "runtime/network/plan/desired_state.hpp"

namespace blixard::network {

/// Returns true if the report depends on the kernel's state. Otherwise an empty state will do.
[[nodiscard]] bool uses_lans(const desired_state& all, const host& here);
/// Pure.
[[nodiscard]] pb::NodeLans lan_report(const desired_state& all, const host& here,
                                      const kernel_state& kernel);

/// Returns the host's own addresses that lie in a floating range, each with a message.
[[nodiscard]] std::map<std::string, std::string> floating_conflicts(const desired_state& all,
                                                                    const kernel_state& kernel);
/// Fills in only the fields that list the host's bridges.
[[nodiscard]] pb::NodeLans bridge_report(const kernel_state& kernel);

/// Returns a message for each bridge on which br_netfilter keeps this host from forwarding the
/// connections of services.
[[nodiscard]] std::vector<std::string> service_conflicts(const desired_state& all);

}  // namespace blixard::network
