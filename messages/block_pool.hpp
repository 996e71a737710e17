// A pool of small, reusable memory blocks for frames, actor messages and short lists of them. A
// frame is allocated on the I/O loop and freed by whichever thread used it last, so a block can be
// released on any thread.
//
//   thread A   [ free list ] ── 32 blocks ──►  depot  ── all chains ──► [ free list ]   thread B
//               no atomics            lock-free stack of chains
//
// Each thread has one free list per size class, and touches no shared data while that list is
// neither empty nor full. A full list pushes a chain of 32 blocks to the depot with one
// compare-and-swap. An empty list takes all chains with one exchange. No thread ever pops a single
// chain, so there is no ABA problem and no lock. The pool is bounded: a thread's own free list
// holds at most 64 blocks per class, and the depot about 1 MiB per class. Any excess is freed.
//
// The pool is process-wide, like the heap behind it, because a class's operators new and delete
// have no argument that could select a pool. It is disabled under AddressSanitizer, which would
// otherwise miss use-after-free errors.
#pragma once

#include <cstddef>
#include <cstdint>
#include <new>
#include <vector>

namespace blixard {

namespace block_pool {

inline constexpr std::size_t block_max_bytes = 4096;

#if defined(__SANITIZE_ADDRESS__)
inline constexpr bool enabled = false;
#elif defined(__has_feature)
#if __has_feature(address_sanitizer)
inline constexpr bool enabled = false;
#else
inline constexpr bool enabled = true;
#endif
#else
inline constexpr bool enabled = true;
#endif

/// Allocates `bytes` with the alignment of operator new. Requests above block_max_bytes go to the
/// heap. Thread-safe.
[[nodiscard]] void* allocate(std::size_t bytes);
/// Releases a block returned by allocate(bytes). Safe on any thread, even during thread exit.
void release(void* block, std::size_t bytes) noexcept;

/// Returns how many requests went to the heap since the process started, because no block was free
/// or the request was too large.
[[nodiscard]] std::uint64_t heap_allocations() noexcept;

}  // namespace block_pool

/// An allocator for containers that are created and destroyed with every message.
template <class T>
struct pooled_allocator {
  using value_type = T;
  pooled_allocator() = default;
  template <class U>
  pooled_allocator(const pooled_allocator<U>&) noexcept {}  // NOLINT(google-explicit-constructor)
  [[nodiscard]] T* allocate(std::size_t n) {
    static_assert(alignof(T) <= alignof(std::max_align_t));
    return static_cast<T*>(block_pool::allocate(n * sizeof(T)));
  }
  void deallocate(T* p, std::size_t n) noexcept { block_pool::release(p, n * sizeof(T)); }
  friend bool operator==(const pooled_allocator&, const pooled_allocator&) noexcept { return true; }
};

template <class T>
using pooled_vector = std::vector<T, pooled_allocator<T>>;

}  // namespace blixard
