// Bits that nobody can guess, from the kernel: for ids, salts and seeds. Pure parts take them as
// arguments.
#pragma once

#include <cstdint>

namespace blixard {

/// Never 0.
[[nodiscard]] std::uint64_t random_bits();

}  // namespace blixard
