// Health checks in the replicated state: which are valid, what `vm set` makes of one, and what a
// node's report says of a VM's health. Internal to the state machine.
//
// A node judges one run of a VM. The state knows more: a VM that was unwell stays so while it is
// restarted and moved, until a check passes or somebody stops it. So an alert does not end with
// each restart.
#pragma once

#include <cstdint>
#include <optional>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/history.hpp"

namespace blixard::state {

/// From there on a VM may have a health check.
inline constexpr std::uint32_t health_level = 2;

[[nodiscard]] tl::expected<void, error> check_health(const pb::VmSpec& spec);

/// What is given takes the place of what was; the rest stays.
void change_health(pb::VmSpec& to, const pb::VmSet& request);
/// After `vm set`: what was found by another check counts no more.
void forget_other_health(const pb::Vm& before, pb::Vm& vm, const moment& now);

/// Of a report that is taken; `vm` has its phase already.
void note_health(pb::Vm& vm, const moment& now, const pb::VmReport::One& said);
/// `vm` has entered another phase.
void health_follows_phase(pb::Vm& vm);

/// Since when a VM that runs does so well; nothing: it does not.
[[nodiscard]] std::optional<std::int64_t> well_since_ms(const pb::Vm& vm) noexcept;

}  // namespace blixard::state
