// Services: ports that several VMs share, on every host or on a floating address.
//
// One node holds a floating address, and only while it has a lease (runtime/network/host/
// floating_addresses.hpp). The address goes to another node when the holder is down, because its
// lease has then expired, or when the holder reports that it has released the address:
//
//   holder drains ─► release_index is set ─► the holder removes the address ─► AddressRelease ─►
//   another node holds it
//
// A request to release is never withdrawn, so a delayed report cannot take an address from a node
// that uses it. A deleted service stays in the table, without a name, until its address is
// released.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/inventory.hpp"
#include "runtime/state/tables/fleet.hpp"
#include "runtime/state/tables/table.hpp"
#include "runtime/state/tables/table_list.hpp"

namespace blixard::state {

/// Returns true if the service selects the VM. Its connections go to the VM's first NIC.
[[nodiscard]] bool is_selected(const pb::Service& service, const pb::Vm& vm);
/// Returns true if the service has an address of this IP version. Without a floating address, it
/// has the hosts' addresses of both versions.
[[nodiscard]] bool has_ip_version(const pb::Service& service, bool is_6) noexcept;
/// Returns true if the VM is running and healthy.
[[nodiscard]] bool is_ready_to_serve(const pb::Vm& vm) noexcept;
[[nodiscard]] inline bool is_migrating(const pb::Vm& vm) noexcept {
  return vm.move_to() != 0 || vm.has_arrival();
}
/// Returns those of the selected VMs that get new connections over this IP version. A migrating VM
/// gets them only if no other can, because it may lose packets at the handover.
[[nodiscard]] std::vector<const pb::Vm*> serving_vms(const inventory& in,
                                                     const std::vector<const pb::Vm*>& selected,
                                                     bool is_6);
[[nodiscard]] std::vector<const pb::Vm*> selected_vms(const machine::tables& t,
                                                      const pb::Service& service);
/// Finds the VMs of services in a copy of the fleet, which any thread may read.
class service_search {
 public:
  explicit service_search(const fleet& all) : vms_(all.vms()), labels_(all.by<label_index>()) {}
  /// Returns the VMs in order of name.
  [[nodiscard]] std::vector<const pb::Vm*> selected_by(const pb::Service& service) const;

 private:
  vm_tree vms_;
  label_index labels_;
};
/// Returns why the service gets no connections through, or an empty string.
[[nodiscard]] std::string why_down(const inventory& in, const service_search& vms,
                                   const pb::Service& service);

/// Returns the services whose floating address is on the network. An empty name returns those that
/// are on every host.
[[nodiscard]] std::vector<const pb::Service*> services_on(const machine::tables& t,
                                                          std::string_view network);
/// Returns the service that publishes the port on every host, or null.
[[nodiscard]] const pb::Service* service_with_host_port(const machine::tables& t,
                                                        const pb::PublishedPort& port);

[[nodiscard]] std::vector<std::string> floating_addresses(const machine::tables& t);
/// Returns true if the node has yet to release a floating address.
[[nodiscard]] bool is_releasing_address(const machine::tables& t, node_id node);
[[nodiscard]] bool is_releasing_address(const service_table::tree& all, node_id node);
/// Assigns and recalls floating addresses. Call it whenever a node has changed.
void update_floating_addresses(const command_context& w);

}  // namespace blixard::state
