// Applies the table of allowed operations (runtime/model/vm_operations.hpp) to a command, with the
// exceptions that earlier feature levels need. Internal to the state machine.
#pragma once

#include <cstdint>

#include "messages/schema/cluster.pb.h"
#include "runtime/model/vm_operations.hpp"

namespace blixard::state {

using model::operation;

/// Returns false and sets the error in `answer` if the VM's state does not allow the operation.
[[nodiscard]] bool check_allowed(operation what, const pb::Vm& vm, std::uint32_t level,
                                 pb::Answer& answer);

/// Returns true if the VM is not running and its guest can only come back through a new start. A VM
/// that was left behind on a lost node may be paused there and resume with its old configuration.
[[nodiscard]] bool is_at_rest(const pb::Vm& vm) noexcept;

/// Like check_allowed() for operation::set_hardware, but also requires that the VM is at rest.
[[nodiscard]] bool check_hardware_may_change(const pb::Vm& vm, std::uint32_t level,
                                             pb::Answer& answer);

}  // namespace blixard::state
