// What only the kernel's ioctls tell and change of a link.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

namespace blixard::network {

/// Nothing: there is no bridge of that name.
[[nodiscard]] std::optional<std::uint32_t> mtu_of_bridge(const std::string& name);

/// Whether packets may leave the link with checksums that a device behind it computes.
void leave_checksums_open(const std::string& link, bool may);

}  // namespace blixard::network
