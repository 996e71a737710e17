// Avoids long pauses in glibc's malloc when one thread frees memory that another thread allocated.
//
// Freed chunks that do not fit in the per-thread cache go to the unsorted list of the arena they
// came from. The arena's next allocation sorts that list, up to 10,000 chunks in one call, which
// takes 10 to 20 ms with cache misses. A thread that allocates and frees objects of one size is
// served from its own cache and may not use its arena for a long time, so the list keeps growing. A
// periodic dummy allocation makes the arena sort the list while it is still short.
#pragma once

#include <cstdlib>
#include <memory>
#include <utility>

#if defined(__has_feature)
#if __has_feature(address_sanitizer)
#include <sanitizer/lsan_interface.h>
#define BLIXARD_HAS_LSAN 1
#endif
#endif

namespace blixard {

/// Makes the calling thread's arena sort the chunks freed since the last call. Takes about 0.1 us
/// if there are few.
inline void sort_freed_chunks() noexcept {
  void* memory = std::malloc(2048);             // too large for the per-thread cache (1,032 bytes)
  asm volatile("" : : "r"(memory) : "memory");  // keeps the compiler from removing malloc and free
  std::free(memory);
}

/// Takes ownership of `value` and never frees it. Use it only when the process is about to exit:
/// freeing a state of millions of objects takes seconds, whereas the kernel reclaims all memory in
/// one step. LeakSanitizer still reports unintended leaks.
template <class T>
void leak_at_exit(T value) {
  [[maybe_unused]] auto* kept = std::make_unique<T>(std::move(value)).release();
#ifdef BLIXARD_HAS_LSAN
  __lsan_ignore_object(kept);
#endif
}

}  // namespace blixard
