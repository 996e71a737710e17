// The replacement operator new; see allocations.hpp.
#include "tests/bench/allocations.hpp"

#include <cstddef>
#include <cstdlib>
#include <new>

namespace {
constinit thread_local std::uint64_t count = 0;
}

namespace blixard::bench {
std::uint64_t allocations() noexcept { return count; }
}  // namespace blixard::bench

#if defined(__clang__)
#if __has_feature(thread_sanitizer)
#define BLIXARD_COUNTS_WITH_HOOK
#endif
#endif

#if defined(BLIXARD_COUNTS_WITH_HOOK)
// TSan does not allow operator new to be replaced, but calls this for every allocation.
extern "C" void __sanitizer_malloc_hook(const volatile void*, std::size_t) { ++count; }
#else
namespace {

void* allocate(std::size_t size, std::size_t alignment) {
  ++count;
  if (size == 0) size = 1;
  void* memory =
      alignment <= alignof(std::max_align_t)
          ? std::malloc(size)
          : std::aligned_alloc(alignment, (size + alignment - 1) / alignment * alignment);
  if (memory == nullptr) throw std::bad_alloc();
  return memory;
}

}  // namespace

// The standard library's array and nothrow forms call these.
void* operator new(std::size_t size) { return allocate(size, 1); }
void* operator new(std::size_t size, std::align_val_t alignment) {
  return allocate(size, static_cast<std::size_t>(alignment));
}
void operator delete(void* memory) noexcept { std::free(memory); }
void operator delete(void* memory, std::size_t) noexcept { std::free(memory); }
void operator delete(void* memory, std::align_val_t) noexcept { std::free(memory); }
void operator delete(void* memory, std::size_t, std::align_val_t) noexcept { std::free(memory); }
#endif
