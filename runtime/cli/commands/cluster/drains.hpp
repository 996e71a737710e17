// What the procedures around drains share (INTERNAL).
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {

/// Of a cluster that has forecasts and tasks, and whose drains remember their VMs.
inline constexpr std::uint32_t drains_level = 2;

/// A question of a procedure that asks again and again.
[[nodiscard]] task::step ask_briefly(const pb::Query& query);
[[nodiscard]] task::step ask_for_task(std::uint64_t id);
/// What a task waits for, in one line.
[[nodiscard]] std::string waits_text(const pb::Task& task);
/// The VMs of a forecast that cannot move live, by the reason; empty: none, or nobody knows.
[[nodiscard]] std::string cold_moves_in(const command_result& forecast);

/// `node drain N --leave --force`, which also waits for the copies of disks that can leave. For
/// asker::program it waits no longer than `plan.timeout_ms`.
[[nodiscard]] std::unique_ptr<procedure> make_drain_before_removal(const procedure_plan& plan);
/// `node undrain`: with --back a person waits until the VMs are back (undrain.cpp).
[[nodiscard]] std::unique_ptr<procedure> make_undrain(const procedure_plan& plan);

}  // namespace blixard::cli
