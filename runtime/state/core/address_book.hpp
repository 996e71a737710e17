// An index from IP addresses, MAC addresses, UUIDs and host ports to the VMs that own them. It
// is derived from the VM table (fleet.hpp).
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/ip_address.hpp"
#include "runtime/base/text/ipv4.hpp"
#include "runtime/state/core/cow_map.hpp"

namespace blixard::state {

using vm_ids = cow_set<vm_id>;

class address_book {
 public:
  using taken = cow_map<ipv4, vm_id>;

  /// Updates the index for one VM. `old` is null for a new VM; `now` is null for a deleted one.
  void update(const pb::Vm* old, const pb::Vm* now);

  /// Returns the addresses that are in use on a routed network.
  [[nodiscard]] taken addresses(std::string_view network) const;
  /// Returns the addresses that VMs have on LANs. The subnets of networks never overlap.
  [[nodiscard]] const cow_map<ip_address, vm_id>& lan_addresses() const noexcept { return lan_; }
  /// Counts the VMs on the network, even if their addresses are assigned externally.
  [[nodiscard]] std::uint64_t vms_on(std::string_view network) const;
  /// Returns true if a VM has this MAC address. MAC addresses derived from an IP address are not
  /// indexed.
  [[nodiscard]] bool has_mac(const std::string& mac) const { return macs_.contains(mac); }
  /// Returns the VM that has this MAC address, or id 0.
  [[nodiscard]] vm_id with_mac(const std::string& mac) const;
  /// Returns the VM whose pb::VmSpec.uuid matches, or id 0.
  [[nodiscard]] vm_id with_given_uuid(const std::string& uuid) const;
  /// Returns the VM that publishes the port, or id 0.
  [[nodiscard]] vm_id publisher_of(const pb::PublishedPort& port) const;
  /// Returns the VMs that forward the TCP port on their node, now or after their next start.
  [[nodiscard]] vm_ids forwarders_of(std::uint32_t host_port) const;

 private:
  void add(const pb::Vm& vm);
  void remove(const pb::Vm& vm);

  cow_map<std::string, taken> addresses_;
  cow_map<ip_address, vm_id> lan_;
  cow_map<std::string, std::uint64_t> vms_;
  cow_map<std::uint32_t, vm_id> ports_;
  cow_map<std::uint32_t, vm_ids> forwards_;
  cow_map<std::string, vm_id> macs_;
  cow_map<std::string, vm_id> uuids_;
};

}  // namespace blixard::state
