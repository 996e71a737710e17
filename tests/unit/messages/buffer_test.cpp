// Tests the reference-counted buffers that slices point into.
#include "messages/buffer.hpp"

#include <gtest/gtest.h>
#include <unistd.h>

#include <chrono>
#include <cstring>
#include <fstream>
#include <thread>
#include <vector>

#include "messages/entry.hpp"

namespace blixard {
namespace {

using namespace std::chrono_literals;

std::size_t resident_bytes() {
  std::size_t all = 0;
  std::size_t resident = 0;
  std::ifstream{"/proc/self/statm"} >> all >> resident;
  return resident * static_cast<std::size_t>(::sysconf(_SC_PAGESIZE));
}

TEST(buffer, a_huge_buffer_is_returned_to_the_kernel_with_its_last_slice) {
  constexpr std::size_t size = 4 * buffer::huge_bytes;
  const auto before = resident_bytes();
  auto b = buffer::make(size);
  std::memset(b->data(), 1, size);
  const auto* end = b->data() + size - 1;
  slice last{std::move(b), end, 1};
  EXPECT_GE(resident_bytes(), before + size / 2);
  EXPECT_EQ(last.bytes()[0], std::byte{1});
  last = {};
  const auto deadline = std::chrono::steady_clock::now() + 20s;
  while (resident_bytes() > before + size / 4 && std::chrono::steady_clock::now() < deadline)
    std::this_thread::sleep_for(1ms);
  EXPECT_LE(resident_bytes(), before + size / 4);
}

TEST(buffer, batched_reference_counting_counts_one_reference_per_slice) {
  const auto a = buffer::make(8);
  const auto b = buffer::make(8);
  std::vector<entry> entries;
  {
    refcount_batch<&buffer::add_ref> copied;
    for (const auto* of : {&a, &a, &b, &a, &b, &b}) {
      copied.add(of->get());
      entries.push_back({.data = {ref<buffer>::adopt(of->get()), (*of)->data(), 8}});
    }
  }
  entries.insert(entries.begin() + 2, entry{});
  auto kept = entries.back();
  EXPECT_FALSE(a->unique());
  dispose(entries);
  EXPECT_TRUE(entries.empty());
  EXPECT_TRUE(a->unique());
  EXPECT_FALSE(b->unique());
  kept = {};
  EXPECT_TRUE(b->unique());
}

}  // namespace
}  // namespace blixard
