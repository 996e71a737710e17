// Predicates on a VM's health check and health status, shared by nodes, clients and the state.
#pragma once

#include <string_view>

#include "messages/schema/cluster.pb.h"

namespace blixard {

[[nodiscard]] inline bool has_health_check(const pb::VmSpec& spec) noexcept {
  return spec.health().kind() != pb::HealthCheck::NONE;
}

/// Returns true if both checks probe the same thing, ignoring their timing and thresholds.
[[nodiscard]] inline bool is_same_probe(const pb::HealthCheck& a, const pb::HealthCheck& b) {
  return a.kind() == b.kind() && a.port() == b.port() && a.path() == b.path() &&
         a.command() == b.command();
}

/// Returns true if the VM is running and has passed its health check, if it has one. Everything
/// that waits for a VM waits for this.
[[nodiscard]] inline bool is_running_healthy(const pb::Vm& vm) noexcept {
  return vm.phase() == pb::PHASE_RUNNING &&
         (!has_health_check(vm.spec()) || vm.health() == pb::HEALTH_WELL ||
          vm.health() == pb::HEALTH_UNCHECKED);
}

/// Returns true if the VM's DNS name and published ports should route to it. A running VM that is
/// given a check keeps receiving traffic until the check fails.
[[nodiscard]] inline bool receives_traffic(const pb::Vm& vm) noexcept {
  return !has_health_check(vm.spec()) ||
         (vm.phase() == pb::PHASE_RUNNING && vm.health() != pb::HEALTH_STARTING &&
          vm.health() != pb::HEALTH_UNWELL);
}

/// Returns the released JSON value, such as "well", or an empty string if the health is unknown.
[[nodiscard]] inline std::string_view health_name(pb::Health health) noexcept {
  if (health == pb::HEALTH_STARTING) return "starting";
  if (health == pb::HEALTH_WELL) return "well";
  if (health == pb::HEALTH_UNWELL) return "unwell";
  return health == pb::HEALTH_UNCHECKED ? "unchecked" : "";
}

}  // namespace blixard
