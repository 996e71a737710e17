// A set of disk ranges, stored as a hierarchical bitmap. The lowest level has one bit per range.
// Each higher level has one bit per non-zero word of the level below, up to a single word.
// Searching, clearing and merging therefore take time proportional to the number of members, not to
// the size of the disk. So does the memory, because pages that stay zero are never touched.
#pragma once

#include <bit>
#include <cstdint>
#include <cstdlib>
#include <memory>
#include <span>
#include <vector>

namespace blixard::replication {

/// A run of consecutive ranges.
struct range_run {
  std::uint64_t first = 0;
  std::uint32_t count = 0;
  [[nodiscard]] std::uint64_t end() const noexcept { return first + count; }
  [[nodiscard]] bool overlaps(range_run other) const noexcept {
    return first < other.end() && other.first < end();
  }
  friend bool operator==(const range_run&, const range_run&) = default;
};

class range_set {
 public:
  /// Creates an empty set for the ranges 0 to `size` - 1. Precondition: size > 0.
  explicit range_set(std::uint64_t size);

  [[nodiscard]] bool empty() const noexcept { return count_ == 0; }
  [[nodiscard]] std::uint64_t count() const noexcept { return count_; }
  [[nodiscard]] bool contains(std::uint64_t range) const noexcept {
    return (levels_.front()[range / 64] >> (range % 64) & 1) != 0;
  }
  /// Returns how many ranges of `s` are not in the set.
  [[nodiscard]] std::uint32_t lacks(range_run s) const noexcept;

  void insert(std::uint64_t range) noexcept;
  void insert(range_run s) noexcept;
  /// Precondition: both sets have the same size.
  void insert(const range_set& other) noexcept;
  void insert_all() noexcept;
  /// Removes the ranges from `first` to `end` - 1. Precondition: `end` is at most the size.
  void erase(std::uint64_t first, std::uint64_t end) noexcept;
  void clear() noexcept;
  /// Removes and returns the first run of consecutive members, at most `max` of them. The count is
  /// 0 if the set is empty.
  [[nodiscard]] range_run take_first(std::uint32_t max) noexcept;

  /// Encodes the set compactly: the index and the bits of each word that has members, ascending.
  [[nodiscard]] std::vector<std::uint64_t> words() const;
  /// Inserts an encoded set. Returns false if it is malformed or does not fit.
  [[nodiscard]] bool insert_words(std::span<const std::uint64_t> words) noexcept;

 private:
  struct free_words {
    void operator()(std::uint64_t* words) const noexcept { std::free(words); }
  };

  void insert_bits(std::uint64_t index, std::uint64_t bits) noexcept;
  void erase(std::uint64_t range) noexcept;
  void wipe(std::size_t level, std::uint64_t index) noexcept;
  /// Calls visit(index) for each non-zero word of the lowest level that lies under word `index` of
  /// `level`.
  template <class Visit>
  void each_word(std::size_t level, std::uint64_t index, const Visit& visit) const {
    if (level == 0) return visit(index);
    for (auto bits = levels_[level][index]; bits != 0; bits &= bits - 1)
      each_word(level - 1, index * 64 + static_cast<unsigned>(std::countr_zero(bits)), visit);
  }

  std::uint64_t size_;
  std::uint64_t count_ = 0;
  // [0] is the lowest level; the last is one word.
  std::vector<std::unique_ptr<std::uint64_t[], free_words>> levels_;
};

}  // namespace blixard::replication
