// Attaching disks to a VM and detaching them.
//
//   stopped VM   Takes effect immediately: add_disk_to_vm(), remove_disk_from_vm().
//   running VM   attach ─► The disk waits (NamedDisk.waits_for) until it is in sync on every node
//                          where the VM's other disks are. Then the VM's node is notified
//                          (Vm.joining).
//                detach ─► The node asks the guest to release the disk (Disk.leaving).
//                both   ─► The guest is paused briefly and its disks are closed, as between a stop
//                          and a start. apply_disk_changes() then updates the VM's disks.
#pragma once

#include <cstdint>
#include <string_view>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/fleet.hpp"

namespace blixard::state {

struct command_context;

/// Returns the index of the named disk in Vm.disks, or -1. A --disk-image file has no name and is
/// never found.
[[nodiscard]] int index_of_disk(const pb::Vm& vm, std::string_view name);

/// Returns true if the disk can be attached without any node losing its in-sync replica of the VM's
/// set of disks.
[[nodiscard]] bool can_attach_disk(const pb::Vm& vm, const pb::NamedDisk& disk);

/// Returns true if a waiting disk is ready to be attached to the VM, and is not yet in Vm.joining.
[[nodiscard]] bool is_ready_to_attach(const pb::Vm& vm, const pb::NamedDisk& disk);

/// Returns true if the VM is stopped and has no saved memory, so that its disks can change
/// immediately.
[[nodiscard]] bool is_fully_stopped(const pb::Vm& vm) noexcept;

/// Adds the disk to `vm`; the caller stores the result. All disks of a VM have their replicas on
/// the same nodes and in the same state, so a node that lacks any of them is resynchronised once
/// the VM runs. Returns false if no node has an in-sync replica of every disk.
[[nodiscard]] bool add_disk_to_vm(const command_context& w, pb::Vm& vm, const pb::NamedDisk& disk);
/// The disk gets a replica wherever the VM has one, and vice versa. Errors: those of check_gate().
[[nodiscard]] tl::expected<void, error> check_gate_for_attachment(const inventory& in,
                                                                  const pb::Vm& vm,
                                                                  const pb::NamedDisk& disk);

/// Removes the disk at `index` from the VM, and returns it as a detached disk.
[[nodiscard]] pb::NamedDisk remove_disk_from_vm(pb::Vm& vm, int index, std::int64_t now_ms);

/// Completes the pending attachments and detachments. The guest must not be writing to its disks.
void apply_disk_changes(const command_context& w, pb::Vm& vm);

/// Cancels the pending attachments of a deleted VM. The disks stay detached.
void release_waiting_disks(fleet& all, const pb::Vm& vm);

}  // namespace blixard::state
