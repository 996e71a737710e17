// How disks come to a VM and leave it.
//
//   it rests   at once: join(), take_out()
//   it runs    attach ─► the disk waits (NamedDisk.waits_for) until its copies are as good as those
//                        of the VM's other disks, on each of their nodes; then the VM's node hears
//                        of it (Vm.joining)
//              detach ─► the node has the guest let go of it (Disk.leaving)
//              both   ─► the guest stands still for a moment, with its disks closed as between an
//                        end and a start: refit() makes them what they are to be
#pragma once

#include <cstdint>
#include <string_view>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/fleet.hpp"

namespace blixard::state {

struct at_work;

/// Where the VM has the disk of that name; -1: nowhere. A file of the user's own has no name.
[[nodiscard]] int place_of(const pb::Vm& vm, std::string_view name);

/// Whether it can come to the VM without another node losing its good copy of all disks.
[[nodiscard]] bool may_join(const pb::Vm& vm, const pb::NamedDisk& disk);

/// The VM that it waits for could have it by now, and has not been told so.
[[nodiscard]] bool is_due_to_join(const pb::Vm& vm, const pb::NamedDisk& disk);

/// Stopped: its disks change at once.
[[nodiscard]] bool rests(const pb::Vm& vm) noexcept;

/// The VM has the disk from here on, in the caller's copy of it. All disks of a VM have their
/// copies on the same nodes, in the same state: what is missing on some is brought there once it
/// runs. False: no node has a good copy of each.
[[nodiscard]] bool join(pb::Vm& vm, const pb::NamedDisk& disk, std::int64_t now_ms);

/// The VM does without the disk, which nobody has then.
[[nodiscard]] pb::NamedDisk take_out(pb::Vm& vm, int place, std::int64_t now_ms);

/// The disks of a VM whose guest does not write become what they are to be.
void refit(const at_work& w, pb::Vm& vm);

/// The VM is gone: what was to come to it stays where it is.
void release_waiting(fleet& all, const pb::Vm& vm);

}  // namespace blixard::state
