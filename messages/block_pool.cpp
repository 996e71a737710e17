#include "messages/block_pool.hpp"

#include <array>
#include <atomic>
#include <bit>

namespace blixard::block_pool {
namespace {

constexpr std::size_t smallest_bytes = 64;
constexpr std::size_t class_count = 7;  // 64, 128, ... 4096
static_assert(smallest_bytes << (class_count - 1) == block_max_bytes);
constexpr std::size_t chain_blocks = 32;
constexpr std::size_t depot_max_bytes = std::size_t{1} << 20;  // per class; approximate

// The links stored inside a free block.
struct block {
  block* next = nullptr;        // next block in the chain or list
  block* next_chain = nullptr;  // set only in the first block of a chain
};
static_assert(sizeof(block) <= smallest_bytes);

struct depot {
  alignas(64) std::atomic<block*> chains{nullptr};
  std::atomic<std::size_t> count{0};  // approximate number of chains; used only for the size limit
};

// One thread's free blocks of one size class.
struct class_cache {
  block* free = nullptr;
  std::size_t count = 0;
  block* chains = nullptr;  // taken from the depot, not in use yet
};

struct cache {
  std::array<class_cache, class_count> classes;
  bool ended = false;  // the thread is exiting; use the heap from now on
};

// Zero-initialised and never destroyed, so that both work before main and while a thread ends.
constinit std::array<depot, class_count> depots;
constinit std::atomic<std::uint64_t> heap_served{0};
constinit thread_local cache thread_cache;

constexpr std::size_t class_of(std::size_t bytes) noexcept {
  const auto rounded = std::bit_ceil(bytes < smallest_bytes ? smallest_bytes : bytes);
  return static_cast<std::size_t>(std::countr_zero(rounded / smallest_bytes));
}

constexpr std::size_t bytes_of(std::size_t c) noexcept { return smallest_bytes << c; }

void free_list(block* b) noexcept {
  while (b != nullptr) {
    block* next = b->next;
    ::operator delete(b);
    b = next;
  }
}

void push_chain(std::size_t c, block* chain) noexcept {
  auto& d = depots[c];
  if (d.count.load(std::memory_order_relaxed) * chain_blocks * bytes_of(c) >= depot_max_bytes) {
    free_list(chain);
    return;
  }
  d.count.fetch_add(1, std::memory_order_relaxed);
  auto* head = d.chains.load(std::memory_order_relaxed);
  do {
    chain->next_chain = head;
    // Release ordering makes the chain's links visible to the thread that takes it.
  } while (!d.chains.compare_exchange_weak(head, chain, std::memory_order_release,
                                           std::memory_order_relaxed));
}

// At thread exit, frees the thread's free lists and returns its unused chains to the depot.
struct thread_exit_cleanup {
  ~thread_exit_cleanup() {
    thread_cache.ended = true;
    for (std::size_t c = 0; c < class_count; ++c) {
      auto& s = thread_cache.classes[c];
      free_list(s.free);
      while (s.chains != nullptr) {
        block* chain = s.chains;
        s.chains = chain->next_chain;
        push_chain(c, chain);
      }
      s = {};
    }
  }
};

// Registers the cleanup at thread exit. Called before a list is first used on this thread.
void register_thread_cleanup() {
  static thread_local thread_exit_cleanup at_end;
  (void)at_end;
}

void* from_heap(std::size_t bytes) {
  heap_served.fetch_add(1, std::memory_order_relaxed);
  return ::operator new(bytes);
}

// Allocates from an empty list: takes a chain from the depot, or one block from the heap.
void* refill(std::size_t c) {
  register_thread_cleanup();
  auto& s = thread_cache.classes[c];
  if (s.chains == nullptr) {
    auto& d = depots[c];
    s.chains = d.chains.exchange(nullptr, std::memory_order_acquire);
    std::size_t taken = 0;
    for (const block* b = s.chains; b != nullptr; b = b->next_chain) ++taken;
    if (taken != 0) d.count.fetch_sub(taken, std::memory_order_relaxed);
  }
  if (s.chains == nullptr) return from_heap(bytes_of(c));
  block* b = s.chains;
  s.chains = b->next_chain;
  s.free = b->next;
  s.count = chain_blocks - 1;
  return b;
}

}  // namespace

void* allocate(std::size_t bytes) {
  if (!enabled || bytes > block_max_bytes) return from_heap(bytes);
  const auto c = class_of(bytes);
  if (thread_cache.ended) return from_heap(bytes_of(c));
  auto& s = thread_cache.classes[c];
  if (s.free == nullptr) return refill(c);
  block* b = s.free;
  s.free = b->next;
  __builtin_prefetch(s.free, 1);  // a batch takes many blocks that have left the cache
  --s.count;
  return b;
}

void release(void* memory, std::size_t bytes) noexcept {
  if (memory == nullptr) return;
  if (!enabled || bytes > block_max_bytes || thread_cache.ended) {
    ::operator delete(memory);
    return;
  }
  const auto c = class_of(bytes);
  auto& s = thread_cache.classes[c];
  if (s.free == nullptr) register_thread_cleanup();
  auto* b = new (memory) block{s.free, nullptr};
  s.free = b;
  if (++s.count < 2 * chain_blocks) return;
  block* last = b;
  for (std::size_t i = 1; i < chain_blocks; ++i) last = last->next;
  s.free = last->next;
  s.count -= chain_blocks;
  last->next = nullptr;
  push_chain(c, b);
}

std::uint64_t heap_allocations() noexcept { return heap_served.load(std::memory_order_relaxed); }

}  // namespace blixard::block_pool
