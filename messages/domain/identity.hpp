// User-chosen machine identity: MAC addresses (`--mac`) and the UUID (`--uuid`). DHCP leases,
// interface names in the guest and software licences depend on them.
//
// They are stored in addition to the values that the cluster generates. Hosts keep naming a VM's
// interfaces and directories after the generated values, so a user's choice can never collide with
// another VM's names.
//
// The cluster itself recognises a VM by identity_of(), which the user cannot choose.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "messages/schema/cluster.pb.h"
#include "messages/uuid.hpp"

namespace blixard {

inline constexpr std::size_t mac_bytes = 6;

/// Returns why no VM can have this MAC address, as a phrase to follow the address, or an empty
/// string if it is valid.
[[nodiscard]] constexpr std::string_view mac_problem(std::string_view mac) noexcept {
  if (mac.size() != mac_bytes) return "is not a MAC address";
  if ((mac[0] & 1) != 0) return "is a multicast address";
  if (mac.find_first_not_of('\0') == std::string_view::npos)
    return "is not a valid address for a network interface";
  // Reserved for MACs derived from IP addresses, and for the taps that older nodes put on a LAN.
  const bool is_ours = mac.starts_with("\x02\xbb") || mac.starts_with("\xfe\xbb");
  return is_ours ? "is in a range that the cluster reserves" : "";
}

/// Rejects all zeroes and all ones, which SMBIOS interprets as "no UUID".
[[nodiscard]] constexpr bool is_machine_uuid(std::string_view id) noexcept {
  return id.size() == uuid_bytes && id.find_first_not_of('\0') != std::string_view::npos &&
         id.find_first_not_of('\xff') != std::string_view::npos;
}

/// Returns the generated MAC address, after which the interface is named on the host
/// (runtime/guard/shared/tap.hpp).
[[nodiscard]] inline const std::string& generated_mac_of(const pb::Nic& nic) noexcept {
  return nic.made_mac().empty() ? nic.mac() : nic.made_mac();
}

/// Returns the value by which snapshots and backups belong to a VM. It survives a rename, a restore
/// and a failover. It is the generated UUID, unless a restored VM could not have that back, for
/// example because the deleted VM's files in the trash are named after it.
[[nodiscard]] inline const std::string& identity_of(const pb::Vm& vm) noexcept {
  return vm.has_origin() ? vm.origin().identity() : vm.uuid();
}
/// The same for the VM of a backup.
[[nodiscard]] inline const std::string& identity_of(const pb::Restored& had) noexcept {
  return had.origin().identity().empty() ? had.uuid() : had.origin().identity();
}

/// Returns the UUID that the guest sees, as text. `generated` is the cluster's UUID for the VM, as
/// text.
[[nodiscard]] inline std::string guest_uuid(const pb::VmSpec& spec, const std::string& generated) {
  return is_machine_uuid(spec.uuid()) ? uuid_text(spec.uuid()) : generated;
}

}  // namespace blixard
