// Tests the reuse of memory blocks: on one thread, across threads, and at the size limit.
#include "messages/block_pool.hpp"

#include <gtest/gtest.h>

#include <array>
#include <atomic>
#include <cstring>
#include <set>
#include <thread>

#include "messages/frame.hpp"

namespace blixard {
namespace {

class reuse : public ::testing::Test {
 protected:
  void SetUp() override {
    if (!block_pool::enabled) GTEST_SKIP() << "the pool is off under this sanitizer";
  }
};

TEST_F(reuse, released_blocks_are_reused_before_the_heap_is_used) {
  for (const std::size_t bytes : {1, 64, 65, 200, 1000, 4096}) {
    block_pool::release(block_pool::allocate(bytes), bytes);
    const auto before = block_pool::heap_allocations();
    for (int i = 0; i < 1000; ++i) block_pool::release(block_pool::allocate(bytes), bytes);
    EXPECT_EQ(block_pool::heap_allocations(), before) << bytes;
  }
}

TEST_F(reuse, blocks_above_the_largest_class_always_come_from_the_heap) {
  const auto before = block_pool::heap_allocations();
  for (int i = 0; i < 3; ++i)
    block_pool::release(block_pool::allocate(block_pool::block_max_bytes + 1),
                        block_pool::block_max_bytes + 1);
  EXPECT_EQ(block_pool::heap_allocations() - before, 3u);
}

TEST_F(reuse, allocated_blocks_do_not_overlap) {
  constexpr std::size_t bytes = 128;
  std::set<void*> out;
  for (int i = 0; i < 500; ++i) {
    void* b = block_pool::allocate(bytes);
    std::memset(b, i, bytes);
    EXPECT_TRUE(out.insert(b).second);
  }
  for (void* b : out) block_pool::release(b, bytes);
}

// A frame is created on one thread and freed on another, and its memory must return to the first.
TEST_F(reuse, blocks_freed_by_another_thread_are_reused) {
  constexpr std::size_t bytes = 256;
  constexpr int rounds = 200, batch_size = 100;
  std::atomic<std::vector<void*>*> handed{nullptr};
  std::thread consumer{[&] {
    for (int i = 0; i < rounds; ++i) {
      std::vector<void*>* list = nullptr;
      while ((list = handed.exchange(nullptr)) == nullptr) std::this_thread::yield();
      for (void* b : *list) block_pool::release(b, bytes);
      delete list;
    }
  }};
  const auto before = block_pool::heap_allocations();
  for (int i = 0; i < rounds; ++i) {
    auto* list = new std::vector<void*>;
    for (int k = 0; k < batch_size; ++k) list->push_back(block_pool::allocate(bytes));
    while (handed.load() != nullptr) std::this_thread::yield();
    handed = list;
  }
  consumer.join();
  // At most two lists are in flight at a time, plus the blocks that both threads cache.
  EXPECT_LT(block_pool::heap_allocations() - before, 8u * batch_size);
}

TEST_F(reuse, no_block_is_handed_out_twice_after_a_thread_exits) {
  constexpr std::size_t bytes = 64;
  std::vector<void*> made;
  std::thread{[&] {
    for (int i = 0; i < 300; ++i) made.push_back(block_pool::allocate(bytes));
    for (int i = 0; i < 200; ++i) block_pool::release(made[static_cast<std::size_t>(i)], bytes);
  }}.join();
  std::set<void*> again;
  for (int i = 0; i < 1000; ++i) EXPECT_TRUE(again.insert(block_pool::allocate(bytes)).second);
  for (std::size_t i = 200; i < 300; ++i) EXPECT_FALSE(again.contains(made[i]));
  for (void* b : again) block_pool::release(b, bytes);
  for (std::size_t i = 200; i < 300; ++i) block_pool::release(made[i], bytes);
}

TEST(block_pool, threads_that_exchange_blocks_never_corrupt_them) {
  constexpr int threads = 4, steps = 20'000;
  std::array<std::atomic<std::uint64_t*>, 16> table{};
  std::vector<std::thread> workers;
  workers.reserve(threads);
  std::atomic<int> corrupted{0};
  for (int t = 0; t < threads; ++t)
    workers.emplace_back([&, t] {
      for (int i = 0; i < steps; ++i) {
        const std::size_t place = static_cast<std::size_t>(i * 7 + t) % table.size();
        auto* b = static_cast<std::uint64_t*>(block_pool::allocate(64));
        const auto mark = static_cast<std::uint64_t>(t) << 32 | static_cast<std::uint64_t>(i);
        for (int k = 0; k < 8; ++k) b[k] = mark;
        auto* old = table[place].exchange(b, std::memory_order_acq_rel);
        if (old == nullptr) continue;
        for (int k = 1; k < 8; ++k)
          if (old[k] != old[0]) ++corrupted;
        block_pool::release(old, 64);
      }
    });
  for (auto& t : workers) t.join();
  for (auto& b : table) block_pool::release(b.load(), 64);
  EXPECT_EQ(corrupted, 0);
}

TEST(brief_buffer, holds_its_bytes_like_a_normal_buffer_at_every_size) {
  for (const std::size_t size : {0, 1, 48, 49, 4080, 4081, 100'000}) {
    auto b = buffer::make_pooled(size);
    EXPECT_EQ(b->capacity(), size);
    std::memset(b->data(), 0x5a, size);
    const auto* data = b->data();
    slice other;
    {
      const slice s{std::move(b), data, size};
      other = s;
    }
    EXPECT_EQ(other.text(), std::string(size, 'Z'));
  }
}

}  // namespace
}  // namespace blixard
