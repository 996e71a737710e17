// Gives VMs their NICs, each with a MAC address and, where the cluster assigns them, IP addresses.
#pragma once

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/table.hpp"

namespace blixard::state {

/// Assigns the addresses that the VM's spec requests and validates its published ports. The VM
/// keeps its addresses on networks that it is already on. On failure, writes the error to `answer`
/// and returns false.
[[nodiscard]] bool assign_addresses(const command_context& w, pb::Vm& vm, pb::Answer& answer);
/// Matches each address that `vm set` gives without a network to the NIC whose subnet contains it.
/// If there is no such NIC, writes the error to `answer` and returns false.
[[nodiscard]] bool match_addresses_to_nics(const command_context& w, const pb::VmSet& request,
                                           pb::VmSpec& spec, pb::Answer& answer);
/// Like assign_addresses, for a VM created by the first release. If no address is available, the VM
/// still starts, without one.
void adopt_addresses(const command_context& w, pb::Vm& vm);

/// Returns false and sets the error in `answer` unless each disconnected network is the VM's.
[[nodiscard]] bool check_disconnected(const command_context& w, const pb::Vm& vm,
                                      pb::Answer& answer);

/// Removes the networks that the VM has left from those on which it is disconnected.
void forget_former_disconnections(pb::Vm& vm);

/// Fills in pb::Vm.down_links from the report of the VM's node.
void show_down_links(const inventory& in, pb::Vm& vm);

}  // namespace blixard::state
