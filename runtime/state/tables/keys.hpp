// The key-value table. It is ordered, included in the digest, and copied for a snapshot in O(1).
//
// A key and its value form one immutable object. A small value is copied into the same allocation
// as its key. A large value remains a slice of the log entry that wrote it, unless that would keep
// a much larger buffer alive.
#pragma once

#include <atomic>
#include <compare>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <new>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/ids.hpp"
#include "runtime/state/core/cow_tree.hpp"
#include "runtime/state/core/hash.hpp"
#include "runtime/state/tables/table.hpp"

namespace blixard::state {

/// A key, its value and the log index of the write. Immutable, and shared by reference count
/// between the table and its copies on any thread.
///
///     count, sizes, version, hash | key | value          small: one allocation
///     count, sizes, version, hash | slice | key          large: the slice points into the entry
///
/// The fields that a replacement reads come first: one or two cache lines for a short key.
class kv_item {
 public:
  [[nodiscard]] static ref<const kv_item> make(std::string_view key, const slice& value,
                                               std::uint64_t version) {
    return make(key, value, version, hash_of(object_kind::kv, version, key, value.text()));
  }
  /// Creates an item whose hash is already computed.
  [[nodiscard]] static ref<const kv_item> make(std::string_view key, const slice& value,
                                               std::uint64_t version, hash128 hash);

  kv_item(const kv_item&) = delete;
  kv_item& operator=(const kv_item&) = delete;

  [[nodiscard]] std::string_view key() const noexcept {
    return {bytes() + (shares_ ? sizeof(slice) : 0), key_size_};
  }
  [[nodiscard]] std::string_view value() const noexcept {
    return shares_ ? shared().text() : std::string_view{bytes() + key_size_, value_size_};
  }
  [[nodiscard]] std::uint64_t version() const noexcept { return version_; }
  [[nodiscard]] hash128 hash() const noexcept { return hash_; }
  /// Returns an upper bound on the item's size in a snapshot.
  [[nodiscard]] std::uint64_t stored_bytes() const noexcept {
    return stored_bytes(key_size_, value_size_);
  }
  [[nodiscard]] static std::uint64_t stored_bytes(std::size_t key, std::size_t value) noexcept {
    constexpr std::size_t head = 32;  // tags, lengths, the version
    return head + key + value;
  }
  /// Whether the value is a slice of the entry's buffer.
  [[nodiscard]] bool shares_entry() const noexcept { return shares_; }

  /// Prefetches the memory that a comparison or a replacement will read.
  void fetch() const noexcept {
    __builtin_prefetch(this);
    __builtin_prefetch(bytes() + 15);  // a 16-byte key may end in the next cache line
  }

  void add_ref() const noexcept { count_.fetch_add(1, std::memory_order_relaxed); }
  void release() const noexcept;

 private:
  kv_item(std::string_view key, const slice& value, std::uint64_t version, hash128 hash,
          bool shares);
  ~kv_item();
  [[nodiscard]] const char* bytes() const noexcept {
    return reinterpret_cast<const char*>(this + 1);
  }
  [[nodiscard]] const slice& shared() const noexcept {
    return *std::launder(reinterpret_cast<const slice*>(this + 1));
  }

  mutable std::atomic<std::uint32_t> count_{1};
  std::uint32_t value_size_;
  std::uint64_t version_;
  hash128 hash_;
  std::uint32_t key_size_;
  bool shares_;
};
static_assert(sizeof(kv_item) == 40 && alignof(kv_item) >= alignof(slice));

/// Encodes the pb::Answer to a get that has found `item`, without a Protobuf object.
[[nodiscard]] slice encode_answer(const kv_item& item, log_index index, term current, node_id node);

struct kv_order {
  using key_type = std::string;
  static std::string_view key_of(const ref<const kv_item>& i) noexcept { return i->key(); }
  static std::strong_ordering compare(std::string_view a, std::string_view b) noexcept {
    return a.compare(b) <=> 0;  // as unsigned bytes
  }
  static std::uint8_t tag_of(std::string_view key) noexcept { return state::tag_of(key); }
  static std::string_view text_of(std::string_view key) noexcept { return key; }
  static void fetch(const ref<const kv_item>& i) noexcept { i->fetch(); }
};

using kv_tree = cow_tree<ref<const kv_item>, kv_order>;

/// An immutable copy of the table.
struct key_copy {
  kv_tree items;

  void write(record_writer& out) const;
  void dispose(const std::function<void()>& between) { items.dispose(between); }
};

class key_table {
 public:
  /// Returns the item, or null. The pointer is valid until the key is written again.
  [[nodiscard]] const kv_item* find(std::string_view key) const {
    const auto* i = tree_.find(key);
    return i == nullptr ? nullptr : i->get();
  }
  void put(std::string_view key, const slice& value, std::uint64_t version);
  /// Returns false if the key does not exist.
  bool erase(std::string_view key);

  [[nodiscard]] const kv_tree& items() const noexcept { return tree_; }

  // The table interface (table.hpp).
  using copy = key_copy;
  [[nodiscard]] copy frozen() const { return {tree_}; }
  [[nodiscard]] restored restore(const pb::SnapshotRecord& record);
  [[nodiscard]] hash128 sum() const noexcept { return sum_; }
  [[nodiscard]] hash128 sum_from_scratch() const;
  [[nodiscard]] std::uint64_t stored_bytes() const noexcept { return bytes_; }
  [[nodiscard]] static std::vector<const rule_set*> rule_sets();

 private:
  kv_tree tree_;
  hash128 sum_;
  std::uint64_t bytes_ = 0;
};

}  // namespace blixard::state
