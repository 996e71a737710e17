// `vm create`: builds and validates a new VM before it gets an id and a node.
//
// A VM that is restored from a backup comes with its former identity (pb::Restored): its IP
// addresses, and the UUID and MAC addresses by which the guest recognises its machine. The VM gets
// back each value that no other VM uses. If the original VM still exists, the restored VM gets new
// values instead.
#pragma once

#include <cstdint>
#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// Fills in everything except the VM's id and node, and stores nothing. `pending_image` is an image
/// that is treated as existing although it is not stored yet, or null. Returns false and sets the
/// error in `answer` if the VM cannot be created.
[[nodiscard]] bool make_vm(const command_context& w, const pb::VmCreate& create,
                           const pb::Image* pending_image, pb::Vm& vm, pb::Answer& answer);

/// Gives a VM from the trash its former addresses and published ports, unless another VM uses them.
/// Returns false and sets the error in `answer` if the VM cannot get any addresses.
[[nodiscard]] bool reclaim_addresses(const command_context& w, pb::Vm& vm, pb::Answer& answer);

/// Applies pb::VmCheck, a dry run of `vm create`.
void check_vm(const command_context& w, const pb::VmCheck& request, pb::Answer& answer);

/// Sets the error "no node can take VM ..." in `answer`. `verdict` must already have been converted
/// with decision_at_level().
void unplaceable(const std::string& name, pb::Decision verdict, std::uint32_t level,
                 pb::Answer& answer);

/// Returns true if pb::Restored.insists has that field of pb::VmSpec.
[[nodiscard]] bool insists_on(const pb::Restored& previous, int field);
/// Returns true if a VM that is restored alone must not start: it may still run in another cluster,
/// or this one lacks a deny rule that it had. The VM and the answer then say so.
[[nodiscard]] bool hold_restored_vm(const command_context& w, const pb::Restored& previous,
                                    pb::Vm& vm, pb::Answer& answer);
/// Copies the protection, the backup setting, and the limits if they are valid.
void copy_disk_settings(const command_context& w, const pb::Disk& from, pb::Disk& to);

}  // namespace blixard::state
