// Counts heap allocations. Linking this library replaces the global operator new.
//
//   const auto before = bench::allocations();
//   ... the measured code, on this thread ...
//   state.counters["allocs"] = bench::allocations() - before;
#pragma once

#include <cstdint>

namespace blixard::bench {

/// Returns the number of calls to operator new on the calling thread since it started.
[[nodiscard]] std::uint64_t allocations() noexcept;

}  // namespace blixard::bench
