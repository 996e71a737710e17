#include "runtime/disks/replication/range_set.hpp"

#include <algorithm>
#include <bit>

#include "messages/check.hpp"

namespace blixard::replication {

range_set::range_set(std::uint64_t size) : size_(size) {
  for (auto bits = size; levels_.empty() || bits > 1;) {
    bits = (bits + 63) / 64;
    levels_.emplace_back(static_cast<std::uint64_t*>(std::calloc(bits, sizeof(std::uint64_t))));
    CHECK(levels_.back() != nullptr);
  }
}

std::uint32_t range_set::lacks(range_run s) const noexcept {
  std::uint32_t n = 0;
  for (auto r = s.first; r < s.end(); ++r) n += contains(r) ? 0 : 1;
  return n;
}

void range_set::insert(std::uint64_t range) noexcept {
  if (contains(range)) return;
  ++count_;
  for (auto& level : levels_) {
    auto& word = level[range / 64];
    const bool known_above = word != 0;
    word |= std::uint64_t{1} << (range % 64);
    if (known_above) return;
    range /= 64;
  }
}

void range_set::erase(std::uint64_t range) noexcept {
  if (!contains(range)) return;
  --count_;
  for (auto& level : levels_) {
    auto& word = level[range / 64];
    word &= ~(std::uint64_t{1} << (range % 64));
    if (word != 0) return;
    range /= 64;
  }
}

void range_set::erase(std::uint64_t first, std::uint64_t end) noexcept {
  while (first < end) {
    const auto count = std::min(64 - first % 64, end - first);
    auto& word = levels_.front()[first / 64];
    if (const auto members = word & (~std::uint64_t{0} >> (64 - count) << (first % 64))) {
      // Erase the lowest member normally, which updates the higher levels.
      const auto others = members & (members - 1);
      word &= ~others;
      count_ -= static_cast<unsigned>(std::popcount(others));
      erase(first / 64 * 64 + static_cast<unsigned>(std::countr_zero(members)));
    }
    first += count;
  }
}

/// Adds `bits` to word `index` of the lowest level.
void range_set::insert_bits(std::uint64_t index, std::uint64_t bits) noexcept {
  const auto fresh = bits & ~levels_.front()[index];
  if (fresh == 0) return;
  // Insert one bit normally, which updates the higher levels.
  insert(index * 64 + static_cast<unsigned>(std::countr_zero(fresh)));
  levels_.front()[index] |= fresh;
  count_ += static_cast<unsigned>(std::popcount(fresh)) - 1U;
}

void range_set::insert(range_run s) noexcept {
  for (auto first = s.first; first < s.end();) {
    const auto count = std::min(64 - first % 64, s.end() - first);
    insert_bits(first / 64, ~std::uint64_t{0} >> (64 - count) << (first % 64));
    first += count;
  }
}

void range_set::insert(const range_set& other) noexcept {
  if (other.empty()) return;
  other.each_word(levels_.size() - 1, 0,
                  [&](std::uint64_t index) { insert_bits(index, other.levels_.front()[index]); });
}

void range_set::insert_all() noexcept {
  auto bits = size_;
  for (auto& level : levels_) {
    const auto words = (bits + 63) / 64;
    std::fill_n(level.get(), words, ~std::uint64_t{0});
    if (bits % 64 != 0) level[words - 1] = (std::uint64_t{1} << (bits % 64)) - 1;
    bits = words;
  }
  count_ = size_;
}

void range_set::wipe(std::size_t level, std::uint64_t index) noexcept {
  auto& word = levels_[level][index];
  if (level > 0)
    for (auto bits = word; bits != 0; bits &= bits - 1)
      wipe(level - 1, index * 64 + static_cast<unsigned>(std::countr_zero(bits)));
  word = 0;
}

void range_set::clear() noexcept {
  if (!empty()) wipe(levels_.size() - 1, 0);
  count_ = 0;
}

range_run range_set::take_first(std::uint32_t max) noexcept {
  if (empty() || max == 0) return {};
  std::uint64_t first = 0;
  for (auto level = levels_.size(); level-- > 0;)
    first = first * 64 + static_cast<unsigned>(std::countr_zero(levels_[level][first]));
  range_run taken{first, 0};
  while (taken.count < max && taken.end() < size_ && contains(taken.end())) {
    erase(taken.end());
    ++taken.count;
  }
  return taken;
}

std::vector<std::uint64_t> range_set::words() const {
  std::vector<std::uint64_t> out;
  if (!empty())
    each_word(levels_.size() - 1, 0, [&](std::uint64_t index) {
      out.insert(out.end(), {index, levels_.front()[index]});
    });
  return out;
}

bool range_set::insert_words(std::span<const std::uint64_t> words) noexcept {
  for (; words.size() >= 2; words = words.subspan(2)) {
    const auto width = static_cast<std::uint64_t>(std::bit_width(words[1]));
    if (width == 0 || words[0] > size_ / 64 || words[0] * 64 + width > size_) return false;
    insert_bits(words[0], words[1]);
  }
  return words.empty();
}

}  // namespace blixard::replication
