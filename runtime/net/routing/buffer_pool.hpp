// A pool of reusable buffers in three size classes (README.md, "Buffer classes").
//
//             acquire (owner)                     last reference dropped (any thread)
//   shelf:  [ local list ] <--- takes all --- [ returned: lock-free stack ] <--- push
//
// A shelf holds the buffers of one size class. One thread (the event loop) acquires buffers, and
// any thread may return them. The owner pops from a plain list. When that list is empty, it takes
// the whole stack of returned buffers with one exchange. No thread ever pops a single element from
// the shared stack, so there is no ABA problem and no lock. For buffers of 64 KiB and more, the
// owner takes the stack on every acquire, so that the most recently returned buffer is reused first
// and a quiet node leaves the remaining memory untouched.
//
// A shelf owns at most `bound` buffers. When all are in use, `acquire` returns a heap buffer, which
// is freed after use. The pool thus limits the memory it retains; admission and queue limits bound
// the memory in use.
//
// Buffers may outlive the pool: each shelf lives until its last buffer is returned.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>

#include "messages/buffer.hpp"
#include "messages/limits.hpp"
#include "runtime/net/routing/counter.hpp"

namespace blixard::routing {

inline constexpr std::size_t buffer_class_count = 3;

/// One size class. `made` buffers are preallocated, and up to `bound` are retained.
struct buffer_class {
  std::size_t capacity_bytes = 0;
  std::size_t made = 0;
  std::size_t bound = 0;
};

using buffer_classes = std::array<buffer_class, buffer_class_count>;

/// Returns the small, medium and large classes of limits.hpp. Each retains up to four times its
/// preallocated number.
[[nodiscard]] buffer_classes default_buffer_classes() noexcept;

/// Statistics of one size class. The fields are not read atomically as a group.
struct buffer_class_stats {
  std::size_t capacity_bytes = 0;
  std::uint64_t hits = 0;    // served from the pool
  std::uint64_t misses = 0;  // served from the heap because the bound was reached
  std::uint64_t in_use = 0;  // pooled buffers currently in use
  std::uint64_t owned = 0;   // pooled buffers that exist, in use or free
};

struct buffer_pool_stats {
  std::array<buffer_class_stats, buffer_class_count> classes;
  std::uint64_t oversized = 0;  // requests above the largest class, served from the heap
};

class buffer_pool {
 public:
  /// Precondition: capacities strictly ascending, made <= bound.
  explicit buffer_pool(const buffer_classes& classes = default_buffer_classes());
  ~buffer_pool();
  buffer_pool(const buffer_pool&) = delete;
  buffer_pool& operator=(const buffer_pool&) = delete;

  /// Returns an unshared buffer with a capacity of at least `bytes`. Owner thread only; O(1). Never
  /// fails: it uses the heap if the bound is reached or `bytes` exceeds the largest class.
  [[nodiscard]] ref<buffer> acquire(std::size_t bytes);

  /// Any thread.
  [[nodiscard]] buffer_pool_stats stats() const noexcept;

 private:
  class shelf;
  std::array<shelf*, buffer_class_count> shelves_{};
  counter oversized_;
};

}  // namespace blixard::routing
