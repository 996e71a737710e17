// How much of a repository the check after a backup downloads (pb::Policy.check_parts).
#pragma once

#include <cstdint>

#include "messages/schema/policies.pb.h"

namespace blixard {

inline constexpr std::uint32_t default_check_parts = 30;
inline constexpr std::uint32_t check_parts_max = 256;  // restic's limit

[[nodiscard]] inline std::uint32_t check_parts_of(const pb::Policy& policy) noexcept {
  return policy.has_check_parts() ? policy.check_parts() : default_check_parts;
}

}  // namespace blixard
