// A planned power-off of all hosts (`cluster power-off`).
//
// Each command stops the VMs that no running VM starts after, and marks them to start again. A
// workflow repeats it until no guest is left. The nodes are marked too, so that the leader can tell
// when the hosts have been off. It then starts all marked VMs in one log entry, and their nodes
// keep the start order as after any other start.
#pragma once

#include <cstdint>

#include "runtime/state/core/inventory.hpp"

namespace blixard::state {

enum class power_on_state : std::uint8_t {
  not_begun,
  partial,  // most nodes that are up have restarted, but some node has not
  complete,
};

/// How long the VMs wait for the remaining hosts before they start without them.
inline constexpr std::uint32_t power_on_wait_seconds = 60;

struct command_context;
/// Makes a stopped VM that no node can take now wait for one.
void start_when_possible(const command_context& w, pb::Vm vm);

[[nodiscard]] bool is_power_off_planned(const inventory& in);
[[nodiscard]] power_on_state power_on_state_of(const inventory& in);

}  // namespace blixard::state
