// Which firewall rules belong to a VM, and which are equal. Backups record these rules, and
// restores look for them.
#pragma once

#include <algorithm>
#include <string>

#include "messages/domain/labels.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard {

/// Includes a change that is pending until the VM's next start.
[[nodiscard]] inline bool is_on_network(const pb::Vm& vm, const std::string& network) {
  return std::ranges::count(vm.nics(), network, &pb::Nic::network) != 0 ||
         std::ranges::count(vm.next().nics(), network, &pb::Nic::network) != 0;
}

[[nodiscard]] inline bool is_rule_of(const pb::Rule& rule, const pb::Vm& vm) {
  return rule.to_tenant() == vm.spec().tenant() && satisfies(vm.spec().labels(), rule.to()) &&
         (rule.network().empty() || is_on_network(vm, rule.network()));
}

/// Returns bytes that are equal for two rules if they allow or deny the same traffic.
[[nodiscard]] inline std::string effect_of(pb::Rule rule) {
  rule.clear_name();
  rule.clear_created_ms();
  rule.clear_warning();
  rule.clear_meta();
  return rule.SerializeAsString();
}

}  // namespace blixard
