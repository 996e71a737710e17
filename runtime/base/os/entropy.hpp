// Cryptographically secure random bits from the kernel, for ids, salts and seeds. Pure code takes
// them as arguments.
#pragma once

#include <cstdint>

namespace blixard {

/// Returns 64 random bits. Never returns 0.
[[nodiscard]] std::uint64_t random_bits();

}  // namespace blixard
