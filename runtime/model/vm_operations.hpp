// Which operation is allowed in which state of a VM (the table is in vm_operations.cpp).
//
// A VM can be in several states at once, for example paused and migrating. An operation is allowed
// if all of them allow it. That means only that the state is no obstacle: the operation can still
// be refused for another reason, such as a lack of capacity.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string_view>
#include <vector>

#include "messages/errc.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::model {

enum class vm_state : std::uint8_t {
  never_started,
  stopped,
  pending,
  starting,
  running,
  paused,
  stalled,
  stopping,
  failed,
  suspending,
  suspended,
  migrating,
  locked,
  is_protected,
  has_protected_disk,
  deleting,
  in_trash,
};

enum class operation : std::uint8_t {
  start,
  stop,
  power_off,
  restart,
  pause,
  resume,
  suspend,
  migrate,
  remove,
  undelete,
  purge,
  set,
  rename,
  set_cd,
  set_hardware,
  set_firmware,
  attach_disk,
  detach_disk,
  detach_system_disk,
  grow_disk,
  move_disk,
  verify,
  repair,
  snapshot,
  snapshot_memory,
  restore_snapshot,
  accept_loss,
  new_tpm,
  expire,
  run_backup,
};

struct state_row {
  vm_state state;
  std::string_view name;
  std::string_view meaning;    // for the manual
  std::string_view predicate;  // completes "VM 'web' ..." in an error message
};

struct operation_row {
  operation what;
  std::string_view cells;     // for each vm_state in order: 'y' if it is allowed, else '-'
  std::string_view commands;  // separated by "|"
  std::string_view refusal;   // completes "VM 'web' is stopped, so ..."

  [[nodiscard]] bool allows(vm_state state) const noexcept;
};

/// Both tables are in the order of their enums.
[[nodiscard]] std::span<const state_row> vm_states();
[[nodiscard]] std::span<const operation_row> vm_operations();

/// Returns the VM's states. Never returns in_trash, because such a VM is not in the VM table.
[[nodiscard]] std::vector<vm_state> states_of(const pb::Vm& vm);

/// Returns the first state of the VM that does not allow the operation.
[[nodiscard]] std::optional<vm_state> obstacle_to(operation what, const pb::Vm& vm);

/// Returns the error for an operation that `state` does not allow. Its hint names a command that
/// leads to a state that does.
[[nodiscard]] error refusal_of(operation what, vm_state state, const pb::VmSpec& vm);

/// Returns the error for a command that names a VM in the trash.
[[nodiscard]] error in_trash_error(const pb::VmSpec& vm);

}  // namespace blixard::model
