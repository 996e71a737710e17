// Which VM has which address, and which port of all nodes: derived from the VMs (fleet.hpp).
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <string_view>

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/ipv4.hpp"

namespace blixard::state {

class address_book {
 public:
  using taken = std::map<ipv4, vm_id>;

  /// A VM was created (`old` null), has changed, or is gone (`now` null).
  void update(const pb::Vm* old, const pb::Vm* now);

  /// Of that network.
  [[nodiscard]] const taken& addresses(std::string_view network) const;
  /// How many VMs are on it, also on one whose addresses others give.
  [[nodiscard]] std::uint64_t vms_on(std::string_view network) const;
  /// Whether a VM has it and it is not made of the VM's address.
  [[nodiscard]] bool has_mac(const std::string& mac) const { return macs_.contains(mac); }
  /// Which one. No VM: none.
  [[nodiscard]] vm_id with_mac(const std::string& mac) const;
  /// By pb::VmSpec.uuid.
  [[nodiscard]] vm_id with_given_uuid(const std::string& uuid) const;
  /// Who publishes it; no VM: nobody.
  [[nodiscard]] vm_id publisher_of(const pb::PublishedPort& port) const;

 private:
  void add(const pb::Vm& vm);
  void remove(const pb::Vm& vm);

  std::map<std::string, taken, std::less<>> addresses_;
  std::map<std::string, std::uint64_t, std::less<>> vms_;
  std::map<std::uint32_t, vm_id> ports_;
  std::map<std::string, vm_id> macs_;
  std::map<std::string, vm_id> uuids_;
};

}  // namespace blixard::state
