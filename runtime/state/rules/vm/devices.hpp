// What a VM has beside disks and links, and how fast its disks may be.
//
//   CD drives          the spec names images; Vm.media has their files, which its node fetches. An
//                      image in a drive is not deleted. Changed at once; a drive comes with a start
//   watchdog           comes with a start, and leaves an event when it fires
//   devices of hosts   by a name that several hosts may have (pb::Node.devices). A VM holds them as
//                      it holds ports, also while it is stopped (feasibility.hpp)
//   limits             of the VM and of single disks; changed at once
#pragma once

#include <tl/expected.hpp>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// Errors: errc::invalid_argument.
[[nodiscard]] tl::expected<void, error> check_devices(const pb::VmSpec& spec);
[[nodiscard]] tl::expected<void, error> check_limits(const pb::IoLimits& io);
/// It asks for something that only a virtual machine has.
[[nodiscard]] bool has_devices(const pb::VmSpec& spec);

// ---------------------------------------------------------------- a VM comes

/// Of a new VM that begins as `image`. It gets its media; where it has no other system, that of its
/// first CD that boots, and the firmware for it. One of a backup does without the CDs that are gone
/// and the devices that no node has free. False: the answer says why it cannot be.
[[nodiscard]] bool give_devices(const at_work& w, const pb::Image& image, pb::Vm& vm,
                                pb::Answer& answer);
/// Of one from the trash: without the CDs that are gone. True: there were some.
bool eject_deleted(const at_work& w, pb::Vm& vm);
/// False: a VM has that image in a drive, as the answer says.
[[nodiscard]] bool is_in_no_drive(const at_work& w, const pb::Image& image, pb::Answer& answer);

// ---------------------------------------------------------------- vm set, disk set

/// What `given` has takes the place of what was there. Limits that were lifted stay as an empty
/// message: by that a node knows that its QEMU may still have some.
void change_limits(pb::IoLimits& to, const pb::IoLimits& given);
void change_devices(pb::VmSpec& to, const pb::VmSet& request);
/// `next` has all that it is to have, and `before` is its spec without this change. It gets its
/// media, and leaves a node that lacks a device. False: the answer says why that cannot be.
[[nodiscard]] bool take_devices(const at_work& w, const pb::Vm& old, const pb::VmSpec& before,
                                bool is_at_rest, pb::Vm& next, pb::Answer& answer);
/// Of a VM that runs: what its machine cannot get now goes back to how it is, and waits.
void let_devices_wait(const pb::VmSpec& has, pb::VmSpec& gets, pb::VmNext& later);

// ---------------------------------------------------------------- reports

/// Stores the VM anew where the report has news of its devices. False: it has none.
bool hear_of_devices(const at_work& w, const pb::Vm& vm, const pb::VmReport::One& said);

}  // namespace blixard::state
