// An index from IP addresses, MAC addresses, UUIDs and host ports to the VMs that own them. It
// is derived from the VM table (fleet.hpp).
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <string_view>

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/ip_address.hpp"
#include "runtime/base/text/ipv4.hpp"

namespace blixard::state {

class address_book {
 public:
  using taken = std::map<ipv4, vm_id>;

  /// Updates the index for one VM. `old` is null for a new VM; `now` is null for a deleted one.
  void update(const pb::Vm* old, const pb::Vm* now);

  /// Returns the addresses that are in use on a routed network.
  [[nodiscard]] const taken& addresses(std::string_view network) const;
  /// Returns the addresses that VMs have on LANs. The subnets of networks never overlap.
  [[nodiscard]] const std::map<ip_address, vm_id>& lan_addresses() const noexcept { return lan_; }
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
  [[nodiscard]] const std::set<vm_id>& forwarders_of(std::uint32_t host_port) const;

 private:
  void add(const pb::Vm& vm);
  void remove(const pb::Vm& vm);

  std::map<std::string, taken, std::less<>> addresses_;
  std::map<ip_address, vm_id> lan_;
  std::map<std::string, std::uint64_t, std::less<>> vms_;
  std::map<std::uint32_t, vm_id> ports_;
  std::map<std::uint32_t, std::set<vm_id>> forwards_;
  std::map<std::string, vm_id> macs_;
  std::map<std::string, vm_id> uuids_;
};

}  // namespace blixard::state
