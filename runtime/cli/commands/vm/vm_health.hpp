// Formats a VM's health and its health check (internal to the CLI).
#pragma once

#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

/// Returns the health state as shown to users, such as "healthy". JSON uses health_name() instead.
/// Empty if the state is unknown.
[[nodiscard]] std::string health_label(pb::Health health);
/// Returns text such as "unhealthy since 2026-12-21 10:05:11Z". Empty if the state is unknown.
[[nodiscard]] std::string health_text(const pb::Vm& vm);
/// Returns text such as "tcp:5432, every 10 s, ...". Empty if the VM has no health check.
[[nodiscard]] std::string health_check_text(const pb::VmSpec& spec);
/// Returns null if the VM has no health check.
[[nodiscard]] json health_json(const pb::Vm& vm);

/// Returns the check as --health takes it.
[[nodiscard]] std::string health_flag_value(const pb::HealthCheck& check);

}  // namespace blixard::cli
