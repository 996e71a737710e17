// Health checks in the replicated state: validating a check, changing it with `vm set`, and
// applying the health that a node reports. Internal to the state machine.
//
// A node evaluates only the current run of a VM. The replicated state spans runs: an unhealthy VM
// stays unhealthy across restarts and migrations, until a check passes or the VM is stopped. This
// keeps an alert from clearing on every restart.
#pragma once

#include <cstdint>
#include <optional>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/history.hpp"

namespace blixard::state {

[[nodiscard]] tl::expected<void, error> check_health(const pb::VmSpec& spec);

/// Applies the health check settings in `request`. Settings that it omits keep their values.
void change_health(pb::VmSpec& to, const pb::VmSet& request);
/// Discards the VM's health if `vm set` has changed what the check tests.
void reset_health_if_check_changed(const pb::Vm& before, pb::Vm& vm, const moment& now);

/// Applies the health from an accepted report. `vm` must already have the reported phase.
void apply_health_report(pb::Vm& vm, const moment& now, const pb::VmReport::One& report);
/// Must be called when `vm` has entered a new phase.
void update_health_for_phase(pb::Vm& vm);

/// Returns the time since which the VM has been running and healthy, or nullopt if it is not.
[[nodiscard]] std::optional<std::int64_t> healthy_since_ms(const pb::Vm& vm) noexcept;

}  // namespace blixard::state
