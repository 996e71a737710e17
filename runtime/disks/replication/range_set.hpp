// Some of a disk's ranges: a bitmap, above it one that says which of its words are not 0, and so on
// up to a single word. What has few members is searched, emptied and added to another set in the
// time that its members take, however large the disk is.
#pragma once

#include <bit>
#include <cstdint>
#include <vector>

namespace blixard::replication {

/// Ranges that lie side by side.
struct stretch {
  std::uint64_t first = 0;
  std::uint32_t count = 0;
  [[nodiscard]] std::uint64_t end() const noexcept { return first + count; }
  friend bool operator==(const stretch&, const stretch&) = default;
};

class range_set {
 public:
  /// Of ranges below `size`, which is > 0.
  explicit range_set(std::uint64_t size);

  [[nodiscard]] bool empty() const noexcept { return count_ == 0; }
  [[nodiscard]] std::uint64_t count() const noexcept { return count_; }
  [[nodiscard]] bool contains(std::uint64_t range) const noexcept {
    return (levels_.front()[range / 64] >> (range % 64) & 1) != 0;
  }
  /// How many of these are not in it.
  [[nodiscard]] std::uint32_t lacks(stretch s) const noexcept;

  void insert(std::uint64_t range) noexcept;
  void insert(stretch s) noexcept {
    for (auto r = s.first; r < s.end(); ++r) insert(r);
  }
  /// Of the same size.
  void insert(const range_set& other) noexcept;
  void insert_all() noexcept;
  void clear() noexcept;
  /// Takes out the lowest ones that lie side by side, `max` at most; count is 0 if there are none.
  [[nodiscard]] stretch take_first(std::uint32_t max) noexcept;

 private:
  void erase(std::uint64_t range) noexcept;
  void wipe(std::size_t level, std::uint64_t index) noexcept;
  /// Calls visit(index) for each word of the lowest level that is not 0, below word `index` of
  /// `level`.
  template <class Visit>
  void each_word(std::size_t level, std::uint64_t index, const Visit& visit) const {
    if (level == 0) return visit(index);
    for (auto bits = levels_[level][index]; bits != 0; bits &= bits - 1)
      each_word(level - 1, index * 64 + static_cast<unsigned>(std::countr_zero(bits)), visit);
  }

  std::uint64_t size_;
  std::uint64_t count_ = 0;
  std::vector<std::vector<std::uint64_t>> levels_;  // [0]: a bit for each range; the last: one word
};

}  // namespace blixard::replication
