// Counts lock acquisitions. Linking this library replaces pthread_mutex_lock and the pthread_rwlock
// lock functions, which std::mutex, std::shared_mutex and third-party libraries all use. Nothing is
// counted under the sanitizers, because they replace the same functions.
//
//   const auto before = bench::locks();
//   ... the measured code, on this thread ...
//   state.counters["locks"] = bench::locks().taken - before.taken;
#pragma once

#include <cstdint>

namespace blixard::bench {

struct lock_count {
  std::uint64_t taken = 0;
  std::uint64_t waited = 0;  // acquisitions that found the lock held by another thread
};

/// Returns the counts of the calling thread since it started.
[[nodiscard]] lock_count locks() noexcept;

}  // namespace blixard::bench
