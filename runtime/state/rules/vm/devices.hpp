// Rules for a VM's devices other than disks and NICs, and for its disk I/O limits.
//
//   CD drives      The spec names images, and Vm.media lists their files, which the node fetches.
//                  An image cannot be deleted while it is in a drive. Changing the CD takes
//                  effect immediately; a new drive appears at the next start.
//   watchdog       Appears at the next start. An event is recorded when it fires.
//   host devices   Requested by a name that several nodes may offer (pb::Node.devices). Like
//                  ports, they stay reserved for a stopped VM (feasibility.hpp).
//   I/O limits     Set per VM and per disk. Changes take effect immediately.
#pragma once

#include <tl/expected.hpp>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// Both checks fail with errc::invalid_argument.
[[nodiscard]] tl::expected<void, error> check_devices(const pb::VmSpec& spec);
[[nodiscard]] tl::expected<void, error> check_limits(const pb::IoLimits& io);
/// Returns true if the spec asks for a device or an I/O limit, which a process cannot have.
[[nodiscard]] bool has_devices(const pb::VmSpec& spec);

// ---------------------------------------------------------------- new and undeleted VMs

/// Fills in Vm.media for a new VM that is created from `image`. If the VM has no other operating
/// system, it boots from its first bootable CD and gets the firmware that this CD needs. A VM
/// restored from a backup drops CDs that were deleted, and drops its host devices if no node has
/// them free. Returns false and sets the error in `answer` if a CD is missing or unusable.
[[nodiscard]] bool set_up_vm_devices(const command_context& w, const pb::Image& image, pb::Vm& vm,
                                     pb::Answer& answer);
/// Ejects the CDs whose images were deleted while the VM was in the trash. Returns true if it
/// ejected any.
bool eject_deleted_cds(const command_context& w, pb::Vm& vm);
/// Returns false and sets the error in `answer` if a VM has the image in a CD drive.
[[nodiscard]] bool check_not_in_drive(const command_context& w, const pb::Image& image,
                                      pb::Answer& answer);

// ---------------------------------------------------------------- vm set, disk set

/// Overwrites the limits in `to` with those that are set in `given`. If all limits are removed, the
/// message stays present but empty, so that the node can detect that QEMU may still apply old ones.
void change_limits(pb::IoLimits& to, const pb::IoLimits& given);
/// Applies the device changes of `vm set`. `next` already has its new spec, and `before` is the
/// spec without this change. Updates Vm.media, and unassigns the VM from a node that cannot provide
/// a requested host device. Returns false and sets the error in `answer` if the change is not
/// possible.
[[nodiscard]] bool apply_device_changes(const command_context& w, const pb::Vm& old,
                                        const pb::VmSpec& before, pb::Vm& next, pb::Answer& answer);
/// Defers the device changes that cannot be made while the VM runs: stores them in `later`, and
/// resets those fields of `requested` to their values in `current`.
void defer_device_changes(const pb::VmSpec& current, pb::VmSpec& requested, pb::VmNext& later);

// ---------------------------------------------------------------- reports

/// Stores the watchdog time and the device error from a node's report. Returns false, and stores
/// nothing, if neither has changed.
bool apply_device_report(const command_context& w, const pb::Vm& vm,
                         const pb::VmReport::One& report);

}  // namespace blixard::state
