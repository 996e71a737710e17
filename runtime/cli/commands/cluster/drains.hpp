// Code shared by `node drain`, `node undrain` and `cluster remove` (INTERNAL).
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {

/// Sends a query with a short timeout, for procedures that poll.
[[nodiscard]] task::step send_poll(const pb::Query& query);
[[nodiscard]] task::step poll_task(std::uint64_t id);
/// Returns true if a poll failed only because a node or the leader was unavailable.
[[nodiscard]] bool is_worth_polling_again(const command_result& r);
/// Returns what a task is waiting for, as one line.
[[nodiscard]] std::string waits_text(const pb::Task& task);
/// Lists the VMs of a forecast that need a cold migration, grouped by reason. Returns an empty
/// string if there are none or the forecast failed.
[[nodiscard]] std::string cold_migrations_text(const command_result& forecast);

/// Lists the VMs of a forecast that cannot leave their node, grouped by reason.
[[nodiscard]] std::string staying_vms_text(const pb::Forecast& forecast);
/// Lists pb::Forecast.degraded. Returns an empty string if there are none.
[[nodiscard]] std::string degraded_vms_text(const pb::Forecast& forecast);

/// Like `node drain N --leave --force`, but also waits for the replicas that can leave. For
/// caller::program, it waits at most `plan.timeout_ms`.
[[nodiscard]] std::unique_ptr<procedure> make_drain_before_removal(const procedure_plan& plan);
/// `node undrain`. With --back, a caller::person waits until the VMs have returned (undrain.cpp).
[[nodiscard]] std::unique_ptr<procedure> make_undrain(const procedure_plan& plan);

}  // namespace blixard::cli
