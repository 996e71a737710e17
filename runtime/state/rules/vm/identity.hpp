// No two VMs have one hardware address, or show one UUID to their guests
// (messages/domain/identity.hpp).
//
// Who asks for one that is taken is refused. A VM that comes back, from a backup or the trash, does
// without it instead: it may stand beside the VM that it once was.
#pragma once

#include <cstdint>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// From there on a VM can be given hardware addresses and a UUID.
inline constexpr std::uint32_t identity_level = 2;

/// Behind give_addresses: the VM's cards get the addresses of its spec. False: it cannot have
/// these, or its UUID, as the answer says.
[[nodiscard]] bool give_identity(const at_work& w, pb::Vm& vm, pb::Answer& answer);

/// Takes out of the spec what another VM has by now.
void leave_identity_to_others(const at_work& w, pb::VmSpec& spec);

/// `vm set --network`: cards that stay on their networks keep their addresses, and the others take
/// theirs along, in order.
void carry_macs(const pb::VmSpec& before, pb::VmSpec& to);

}  // namespace blixard::state
