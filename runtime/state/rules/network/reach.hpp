// `vm explain --reach`: decides whether a new connection passes the firewall, and says why. It
// mirrors the nftables tables that the nodes generate (runtime/network/plan).
#pragma once

#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/permissions.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::state {

void explain_reach(const machine::tables& t, const pb::VmReach& q, const permissions& caller,
                   pb::Answer& out);

}  // namespace blixard::state
