// A hash index in front of the ordered keys, which finds an item with one cache miss where the tree
// needs several. Internal to keys.cpp.
//
// It is a cache, not a second table. A key that it lacks is looked up in the tree and then added,
// and a full bucket evicts an item. So it never probes, chosen keys cannot slow it down, and it
// grows by starting empty instead of rehashing on the I/O loop. It holds 98 % of the keys that are
// in use, and takes 16 to 32 bytes per key.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <memory>
#include <string_view>

#include "messages/check.hpp"
#include "runtime/state/tables/keys.hpp"

namespace blixard::state {

class key_index {
 public:
  key_index() { start_over(1); }

  [[nodiscard]] const kv_item* find(const hashed_key& key) const noexcept {
    const auto& b = bucket_of(key.hash);
    for (std::size_t i = 0; i < ways; ++i)
      if (b.tags[i] == tag_of(key.hash) && b.items[i]->key() == key.text) return b.items[i];
    return nullptr;
  }

  /// Adds an item that the index lacks. `keys` is the number of keys in the table.
  void add(std::uint64_t hash, const kv_item* item, std::size_t keys) {
    if (keys > keys_per_bucket * (mask_ + 1) && mask_ + 1 < buckets_max)
      start_over(2 * (mask_ + 1));
    auto& b = bucket_of(hash);
    auto at = static_cast<std::size_t>(std::ranges::find(b.tags, 0) - b.tags.begin());
    if (at == ways) at = b.evictions++ % ways;
    b.tags[at] = tag_of(hash);
    b.items[at] = item;
  }

  /// Must be called for every item that leaves the table.
  void remove(std::uint64_t hash, const kv_item* item) noexcept {
    auto& b = bucket_of(hash);
    for (std::size_t i = 0; i < ways; ++i)
      if (b.items[i] == item) b.tags[i] = 0;
  }

  // These are always inlined, because GCC drops the call of a function that only prefetches.
  [[gnu::always_inline]] void fetch_bucket(std::uint64_t hash) const noexcept {
    __builtin_prefetch(&bucket_of(hash));
  }
  /// Prefetches the start of the item that probably has this hash.
  [[gnu::always_inline]] void fetch_item(std::uint64_t hash) const noexcept {
    constexpr std::size_t lines = 6;
    const auto& b = bucket_of(hash);
    const auto* const at = std::ranges::find(b.tags, tag_of(hash));
    if (at == b.tags.end()) return;
    const auto* item = reinterpret_cast<const char*>(b.items[at - b.tags.begin()]);
    for (std::size_t i = 0; i < lines; ++i) __builtin_prefetch(item + i * sizeof(bucket));
  }

 private:
  static constexpr std::size_t ways = 7;
  static constexpr std::size_t keys_per_bucket = 4;
  static constexpr std::size_t buckets_max = std::size_t{1} << 20U;  // 64 MiB

  /// One cache line. All zero bytes are an empty bucket.
  struct alignas(64) bucket {
    std::array<std::uint8_t, ways> tags;  // 0 if the place is free
    std::uint8_t evictions;
    std::array<const kv_item*, ways> items;
  };

  static std::uint8_t tag_of(std::uint64_t hash) noexcept {
    return static_cast<std::uint8_t>(hash >> 56U) | 1U;
  }
  [[nodiscard]] bucket& bucket_of(std::uint64_t hash) const noexcept {
    return buckets_[hash & mask_];
  }

  /// calloc() does not touch a large block, so its pages are mapped one at a time, on first use.
  void start_over(std::size_t count) {
    auto bytes = (count + 1) * sizeof(bucket);
    memory_.reset(std::calloc(bytes, 1));
    void* first = memory_.get();
    CHECK(first != nullptr);
    buckets_ = static_cast<bucket*>(std::align(alignof(bucket), sizeof(bucket), first, bytes));
    mask_ = count - 1;
  }

  std::unique_ptr<void, decltype([](void* p) { std::free(p); })> memory_;
  bucket* buckets_ = nullptr;
  std::size_t mask_ = 0;
};

}  // namespace blixard::state
