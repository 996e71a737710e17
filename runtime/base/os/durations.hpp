// Conversion factors between units of time. The clocks are in clocks.hpp.
#pragma once

#include <cstdint>

namespace blixard {

inline constexpr std::uint64_t ns_per_ms = 1'000'000;

}  // namespace blixard
