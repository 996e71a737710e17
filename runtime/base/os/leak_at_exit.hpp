// Skips freeing large data structures when the process exits.
//
// Freeing a state of millions of objects takes seconds, whereas the kernel reclaims all memory in
// one step. The state is therefore leaked on purpose at exit. LeakSanitizer is instructed to ignore
// it, and still reports unintended leaks.
#pragma once

#include <memory>
#include <utility>

#if defined(__has_feature)
#if __has_feature(address_sanitizer)
#include <sanitizer/lsan_interface.h>
#define BLIXARD_HAS_LSAN 1
#endif
#endif

namespace blixard {

/// Takes ownership of `value` and never frees it. Use it only when the process is about to exit.
template <class T>
void leak_at_exit(T value) {
  [[maybe_unused]] auto* kept = std::make_unique<T>(std::move(value)).release();
#ifdef BLIXARD_HAS_LSAN
  __lsan_ignore_object(kept);
#endif
}

}  // namespace blixard
