// `vm create`: what a VM is before it has a number and a place.
//
// One of a backup brings what it had (pb::Restored). Where no other VM has that now, its machine is
// the same one again: UUID and hardware address, by which its guest knows that it has been there
// before, and its addresses. Beside the living VM it does without what that one has.
#pragma once

#include <cstdint>
#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// Fills in all of the VM but its number and its node; nothing is stored. `coming`: an image that
/// counts as there; null: none. False: the answer says why there can be no such VM.
[[nodiscard]] bool make_vm(const at_work& w, const pb::VmCreate& create, const pb::Image* coming,
                           pb::Vm& vm, pb::Answer& answer);

/// A VM of the trash gets the addresses and published ports that it had, where no other VM has them
/// now. False: the answer says why it can have none.
[[nodiscard]] bool take_back_addresses(const at_work& w, pb::Vm& vm, pb::Answer& answer);

/// pb::VmCheck
void check_vm(const at_work& w, const pb::VmCheck& request, pb::Answer& answer);

/// No node can take the VM. `verdict`: in_level(level).
void unplaceable(const std::string& name, pb::Decision verdict, std::uint32_t level,
                 pb::Answer& answer);

}  // namespace blixard::state
