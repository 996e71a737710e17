// Interface properties that are read or set through ioctls.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

namespace blixard::network {

/// Returns nullopt if there is no bridge with that name.
[[nodiscard]] std::optional<std::uint32_t> mtu_of_bridge(const std::string& name);

/// Turns transmit checksum offload on or off for the interface.
void set_checksum_offload(const std::string& link, bool enabled);

}  // namespace blixard::network
