#include "messages/buffer.hpp"

#include <sys/mman.h>

#include <algorithm>
#include <system_error>
#include <thread>

#include "messages/block_pool.hpp"

namespace blixard {

class buffer::block_pool_recycler final : public buffer::recycler {
 public:
  void recycle(buffer* b) noexcept override {
    const auto bytes = sizeof(buffer) + b->capacity();
    b->~buffer();
    block_pool::release(b, bytes);
  }
};

ref<buffer> buffer::make_pooled(std::size_t capacity) {
  // Stateless and never destroyed, because buffers may outlive all static objects.
  static constinit block_pool_recycler home;
  CHECK_LE(capacity, std::size_t{UINT32_MAX});
  void* memory = block_pool::allocate(sizeof(buffer) + capacity);
  return ref<buffer>::adopt(new (memory) buffer(static_cast<std::uint32_t>(capacity), &home));
}

// Frees huge buffers on a separate thread. The pages are released in chunks first, so that a thread
// that allocates memory in the meantime waits for one chunk at most.
class buffer::background_recycler final : public buffer::recycler {
 public:
  void recycle(buffer* b) noexcept override {
    try {
      std::thread([b] { free_in_chunks(b); }).detach();
    } catch (const std::system_error&) {  // no thread could be started
      free_in_chunks(b);
    }
  }

 private:
  static void free_in_chunks(buffer* b) noexcept {
    constexpr std::size_t page = 4 * limits::KiB;
    constexpr std::size_t chunk = 4 * limits::MiB;
    const auto end = reinterpret_cast<std::uintptr_t>(b->data() + b->capacity()) / page * page;
    auto at = (reinterpret_cast<std::uintptr_t>(b->data()) + page - 1) / page * page;
    for (; at < end; at += chunk)
      (void)::madvise(reinterpret_cast<void*>(at), std::min(chunk, end - at), MADV_DONTNEED);
    destroy(b);
  }
};

buffer::recycler* buffer::huge_recycler() noexcept {
  static constinit background_recycler home;
  return &home;
}

}  // namespace blixard
