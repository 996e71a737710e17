// Speeds up the search in an inner node of a cow_tree whose keys are strings.
//
// Each separator is a separate string, possibly on the heap, so a binary search over 32 of them
// touches five objects in memory. Adjacent separators usually share a prefix. The node therefore
// stores the common prefix once, and the next eight bytes of each separator (its "head") as a
// big-endian number. These numbers sort like the strings, so four consecutive cache lines decide
// almost every search. Only separators whose head equals the key's head are compared in full.
//
//   bench/10422   ┐ prefix "bench/1"     heads "0422" "0835" "2407"
//   bench/10835   ├
//   bench/12407   ┘ a key without the prefix sorts before or after all of them
#pragma once

#include <algorithm>
#include <array>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <limits>
#include <string_view>

namespace blixard::state {

/// The heads of at most `max` sorted strings.
template <std::size_t max>
class key_heads {
 public:
  /// Strings before `first` are <= the key, and strings from `last` on are > the key. Those in
  /// between have the same head as the key and must be compared in full.
  struct range {
    std::size_t first;
    std::size_t last;
  };

  /// Rebuilds the heads from `count` strings; `text(i)` returns string i.
  template <class Text>
  void read(std::size_t count, const Text& text) {
    count_ = static_cast<std::uint8_t>(count);
    prefix_size_ = 0;
    heads_.fill(std::numeric_limits<std::uint64_t>::max());
    if (count == 0) return;
    // The strings are sorted, so a prefix of the first and the last is a prefix of all.
    const std::string_view low = text(0);
    const std::string_view high = text(count - 1);
    const std::size_t longest = std::min({low.size(), high.size(), prefix_.size()});
    const auto differ = std::mismatch(low.begin(), low.begin() + longest, high.begin()).first;
    prefix_size_ = static_cast<std::uint8_t>(differ - low.begin());
    std::memcpy(prefix_.data(), low.data(), prefix_size_);
    for (std::size_t i = 0; i < count; ++i) heads_[i] = head_of(text(i).substr(prefix_size_));
  }

  [[nodiscard]] range find(std::string_view key) const noexcept {
    const std::size_t shared = std::min<std::size_t>(prefix_size_, key.size());
    const int side = shared == 0 ? 0 : std::memcmp(key.data(), prefix_.data(), shared);
    if (side < 0 || (side == 0 && shared < prefix_size_)) return {0, 0};
    if (side > 0) return {count_, count_};
    const std::uint64_t head = head_of(key.substr(prefix_size_));
    std::size_t below = 0;
    for (const auto h : heads_)
      below += h < head ? 1 : 0;  // branch-free; unused heads hold the maximum
    std::size_t last = below;
    while (last < count_ && heads_[last] == head) ++last;
    return {below, last};
  }

 private:
  /// Returns the first eight bytes as a big-endian number, padded with zeros. If two heads differ,
  /// they sort like their strings.
  static std::uint64_t head_of(std::string_view text) noexcept {
    std::uint64_t out = 0;
    if (text.size() >= sizeof out) {
      std::memcpy(&out, text.data(), sizeof out);
      return std::endian::native == std::endian::little ? __builtin_bswap64(out) : out;
    }
    for (const char c : text) out = out << 8U | static_cast<unsigned char>(c);
    return text.empty() ? 0 : out << 8 * (sizeof out - text.size());
  }

  std::uint8_t count_ = 0;
  std::uint8_t prefix_size_ = 0;
  std::array<char, 54> prefix_{};  // fills one cache line, with the node's header
  std::array<std::uint64_t, max> heads_{};
};

}  // namespace blixard::state
