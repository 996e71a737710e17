// Code shared by the commands that drain nodes or forecast a drain (INTERNAL).
#pragma once

#include <memory>
#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/task_follower.hpp"

namespace blixard::cli {

/// Lists the VMs of a forecast that need a cold migration, grouped by reason. Returns an empty
/// string if there are none or the forecast failed.
[[nodiscard]] std::string cold_migrations_text(const command_result& forecast);
/// Lists pb::Forecast.degraded. Returns an empty string if there are none.
[[nodiscard]] std::string degraded_vms_text(const pb::Forecast& forecast);

/// `node drain` and `node undrain` (drain.cpp). A caller::person waits for the VMs.
[[nodiscard]] std::unique_ptr<procedure> make_drain(const procedure_plan& plan);
/// `cluster remove` (cluster_remove.cpp).
[[nodiscard]] std::unique_ptr<procedure> make_removal(const procedure_plan& plan);

}  // namespace blixard::cli
