// The key-value table. It is ordered, included in the digest, and copied for a snapshot in O(1).
//
// A key and its value form one object. A small value is copied into the same allocation as its key.
// A large value remains a slice of the log entry that wrote it, unless that would keep a much
// larger buffer alive. A hash index (key_index.hpp) finds most keys without the tree. A put
// overwrites the item in place if the new value fits and no copy of the table can share the item.
#pragma once

#include <atomic>
#include <compare>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <new>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/ids.hpp"
#include "messages/key_batches.hpp"
#include "runtime/state/core/cow_tree.hpp"
#include "runtime/state/core/hash.hpp"
#include "runtime/state/tables/table.hpp"

namespace blixard::state {

class key_index;

struct hashed_key {
  explicit hashed_key(std::string_view key) noexcept : text(key), hash(hash_of_key(key)) {}
  hashed_key(std::string_view key, std::uint64_t its_hash) noexcept : text(key), hash(its_hash) {}

  std::string_view text;
  std::uint64_t hash;
};

/// What a write stores under a key.
struct key_write {
  std::string_view value;
  const slice& source;  // contains the value
  std::uint64_t version = 0;
  /// Selects the item's part of the digest: hash_of_item() from key_batches_level on, and hash_of()
  /// before. An item keeps its hash when the level rises, so nothing has to be hashed again.
  bool is_hashed_once = false;
};

/// A key, its value and its version. It is shared by reference count between the table and its
/// copies on any thread, and does not change once a copy may have it.
///
///     count, sizes, version, hash | key | value          small: one allocation
///     count, sizes, version, hash | slice | key          large: the slice points into the entry
///
/// The fields that a replacement reads come first: one or two cache lines for a short key.
class kv_item {
 public:
  kv_item(const kv_item&) = delete;
  kv_item& operator=(const kv_item&) = delete;

  [[nodiscard]] std::string_view key() const noexcept {
    return {bytes() + (shares_ ? sizeof(slice) : 0), key_size_};
  }
  [[nodiscard]] std::string_view value() const noexcept {
    return shares_ ? shared().text() : std::string_view{bytes() + key_size_, value_size_};
  }
  [[nodiscard]] std::uint64_t version() const noexcept { return version_; }
  [[nodiscard]] bool is_hashed_once() const noexcept { return is_hashed_once_; }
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
  friend class key_table;

  [[nodiscard]] static ref<const kv_item> make(std::string_view key, const key_write& write,
                                               hash128 hash, std::uint64_t copies);
  kv_item() = default;
  /// Returns true if a value of that size can replace this one, without wasting half of the space.
  [[nodiscard]] bool fits(std::size_t value_size) const noexcept;
  void set(const key_write& write, hash128 hash) noexcept;
  ~kv_item();
  [[nodiscard]] const char* bytes() const noexcept {
    return reinterpret_cast<const char*>(this + 1);
  }
  [[nodiscard]] const slice& shared() const noexcept {
    return *std::launder(reinterpret_cast<const slice*>(this + 1));
  }

  mutable std::atomic<std::uint32_t> count_{1};
  std::uint32_t value_size_ = 0;
  std::uint64_t version_ = 0;
  hash128 hash_;
  std::uint64_t copies_ = 0;       // key_table::copies_ when the item was made
  std::uint32_t value_space_ = 0;  // bytes allocated for a small value
  std::uint16_t key_size_ = 0;
  bool shares_ = false;
  bool is_hashed_once_ = false;
};
static_assert(sizeof(kv_item) == 48 && alignof(kv_item) >= alignof(slice));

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
  std::uint64_t last_version = 0;

  void write(record_writer& out) const;
  void dispose(const std::function<void()>& between) { items.dispose(between); }
};

class key_table {
 public:
  key_table();
  ~key_table();
  key_table(const key_table&) = delete;
  key_table& operator=(const key_table&) = delete;

  /// Returns the item, or null. The pointer is valid until the key is written again. It updates the
  /// index, so only the table's owner may call it.
  [[nodiscard]] const kv_item* find(const hashed_key& key) const;
  /// Precondition: the key has at most limits::key_max_bytes.
  void put(const hashed_key& key, const key_write& write);
  /// Returns false if the key does not exist.
  bool erase(const hashed_key& key);
  [[nodiscard]] std::size_t size() const noexcept { return tree_.size(); }
  /// Returns the highest version that was issued at key_batches_level or later, even if its key has
  /// been deleted since, or 0. Earlier versions are log indexes.
  [[nodiscard]] std::uint64_t last_version() const noexcept { return last_version_; }
  /// Calls `f(position, hashed_key)` for each operation, and prefetches the items of the next ones.
  template <class F>
  void for_each_key(std::span<const batches::operation> all, const F& f) const;

  // The table interface (table.hpp).
  using copy = key_copy;
  [[nodiscard]] copy frozen() const {
    ++copies_;
    return {tree_, last_version_};
  }
  [[nodiscard]] restored restore(const pb::SnapshotRecord& record);
  [[nodiscard]] hash128 sum() const;
  [[nodiscard]] hash128 sum_from_scratch() const;
  [[nodiscard]] std::uint64_t stored_bytes() const noexcept { return bytes_; }
  [[nodiscard]] static std::vector<const rule_set*> rule_sets();

 private:
  kv_tree tree_;
  const std::unique_ptr<key_index> index_;
  /// The number of copies taken so far. No copy has an item that was made since the last one.
  mutable std::uint64_t copies_ = 0;
  std::uint64_t last_version_ = 0;
  hash128 sum_;  // of the items
  std::uint64_t bytes_ = 0;
};

}  // namespace blixard::state
