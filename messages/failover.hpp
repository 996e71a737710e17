// The failover delay (how soon the VMs of an unreachable node start elsewhere) and the lease
// duration derived from it.
//
//   last grant ───── lease: 3/4 ─────► VMs are frozen ── margin: 1/4 ──► VMs start elsewhere
//              ◄──────────────────── failover_after ────────────────────►
#pragma once

#include <chrono>
#include <cstdint>

#include "messages/limits.hpp"

namespace blixard::limits {

inline constexpr std::chrono::seconds failover_after = lease_duration + lease_margin;
inline constexpr std::chrono::seconds failover_after_max{600};

/// Returns the lease duration in seconds for a failover delay.
[[nodiscard]] constexpr std::uint32_t lease_for(std::uint32_t failover_seconds) noexcept {
  return failover_seconds * 3 / 4;
}
static_assert(lease_for(static_cast<std::uint32_t>(failover_after.count())) ==
              lease_duration.count());

/// Code that does not know a cluster's settings must assume that its leases last this long.
inline constexpr std::chrono::seconds longest_lease{
    lease_for(static_cast<std::uint32_t>(failover_after_max.count()))};

}  // namespace blixard::limits
