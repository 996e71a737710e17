// What follows from a VM's health check, for hosts, clients and the state alike.
#pragma once

#include <string_view>

#include "messages/schema/cluster.pb.h"

namespace blixard {

[[nodiscard]] inline bool has_health_check(const pb::VmSpec& spec) noexcept {
  return spec.health().kind() != pb::HealthCheck::NONE;
}

/// Both ask the same of a guest, however often.
[[nodiscard]] inline bool asks_the_same(const pb::HealthCheck& a, const pb::HealthCheck& b) {
  return a.kind() == b.kind() && a.port() == b.port() && a.path() == b.path() &&
         a.command() == b.command();
}

/// It runs, and has passed the check that it has. Who waits for a VM waits for this.
[[nodiscard]] inline bool runs_well(const pb::Vm& vm) noexcept {
  return vm.phase() == pb::PHASE_RUNNING &&
         (!has_health_check(vm.spec()) || vm.health() == pb::HEALTH_WELL ||
          vm.health() == pb::HEALTH_UNCHECKED);
}

/// Its name and its published ports lead to it. A VM that is given a check while it runs keeps them
/// until that has failed.
[[nodiscard]] inline bool takes_clients(const pb::Vm& vm) noexcept {
  return !has_health_check(vm.spec()) ||
         (vm.phase() == pb::PHASE_RUNNING && vm.health() != pb::HEALTH_STARTING &&
          vm.health() != pb::HEALTH_UNWELL);
}

/// "well"; empty where nothing is known.
[[nodiscard]] inline std::string_view health_name(pb::Health health) noexcept {
  if (health == pb::HEALTH_STARTING) return "starting";
  if (health == pb::HEALTH_WELL) return "well";
  if (health == pb::HEALTH_UNWELL) return "unwell";
  return health == pb::HEALTH_UNCHECKED ? "unchecked" : "";
}

}  // namespace blixard
