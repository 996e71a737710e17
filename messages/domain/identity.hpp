// What a guest knows its machine by, where the user has said it: hardware addresses (`--mac`) and
// the UUID (`--uuid`). Leases of DHCP, names of links and licences hang on them.
//
// They stand beside what the cluster makes, and do not replace it: hosts go on naming a VM's links
// and folders by that, so that nothing which a user chooses can be the name of somebody else's.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "messages/schema/cluster.pb.h"
#include "messages/uuid.hpp"

namespace blixard {

inline constexpr std::size_t mac_bytes = 6;

/// Why no VM can be given it, behind the address as the subject; empty: one can.
[[nodiscard]] constexpr std::string_view why_no_mac(std::string_view mac) noexcept {
  if (mac.size() != mac_bytes) return "is not a MAC address";
  if ((mac[0] & 1) != 0) return "is a multicast address";
  if (mac.find_first_not_of('\0') == std::string_view::npos) return "is not the address of a card";
  // Those that are made of IP addresses, and the hosts' ends of links on a LAN.
  const bool is_ours = mac.starts_with("\x02\xbb") || mac.starts_with("\xfe\xbb");
  return is_ours ? "is of a range that the cluster keeps for itself" : "";
}

/// SMBIOS takes all zeroes and all ones for "there is none".
[[nodiscard]] constexpr bool is_machine_uuid(std::string_view id) noexcept {
  return id.size() == uuid_bytes && id.find_first_not_of('\0') != std::string_view::npos &&
         id.find_first_not_of('\xff') != std::string_view::npos;
}

/// What the link is named after on its host (runtime/guard/shared/tap.hpp).
[[nodiscard]] inline const std::string& made_mac_of(const pb::Nic& nic) noexcept {
  return nic.made_mac().empty() ? nic.mac() : nic.made_mac();
}

/// The UUID that the guest sees, as text. `made`: the cluster's, as text.
[[nodiscard]] inline std::string guest_uuid(const pb::VmSpec& spec, const std::string& made) {
  return is_machine_uuid(spec.uuid()) ? uuid_text(spec.uuid()) : made;
}

}  // namespace blixard
