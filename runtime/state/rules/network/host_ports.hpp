// Keeps VMs from taking each other's host ports.
//
// A published port (--publish) is open on every node. A forwarded TCP port (--port) is open only on
// the VM's node, so VMs on different nodes can forward the same one; placement keeps them apart. A
// VM can run on any node, so no port may be both published by one VM and forwarded by another.
#pragma once

#include <optional>
#include <string>

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/table.hpp"

namespace blixard::state {

/// Returns "VM 'web'", or "a VM of another tenant" if the caller may not see it.
[[nodiscard]] std::string owner_text(const command_context& w, vm_id owner);

/// These return why the VM `user` (0 for a new VM) cannot have the port, or nothing if it can.
[[nodiscard]] std::optional<std::string> port_conflict(const command_context& w, vm_id user,
                                                       const pb::PublishedPort& port);
[[nodiscard]] std::optional<std::string> port_conflict(const command_context& w, vm_id user,
                                                       const pb::PortForward& port);

using published_ports = google::protobuf::RepeatedPtrField<pb::PublishedPort>;
/// Returns false and sets the error in `answer` if a port is invalid or is listed twice.
[[nodiscard]] bool check_port_numbers(const published_ports& ports, pb::Answer& answer);

/// These return false and set the error in `answer` if the VM cannot have one of its ports.
[[nodiscard]] bool check_published_ports(const command_context& w, const pb::Vm& vm,
                                         pb::Answer& answer);
/// For a VM that is created or changed: checks its forwarded ports, and how many it publishes.
[[nodiscard]] bool check_requested_ports(const command_context& w, const pb::Vm& vm,
                                         pb::Answer& answer);

}  // namespace blixard::state
