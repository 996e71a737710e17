// Counters, gauges and histograms for hot paths. Recording an event costs a few instructions.
//
// A registry has one block of 64-bit cells per thread, on separate cache lines. A counter or
// histogram is a position within the block. Each thread adds to its own block, and a scrape sums
// that position over all blocks:
//
//   slot 0 (e.g. the I/O loop)    | cell 0 | cell 1 | ... |
//   slot 1 (e.g. the WAL thread)  | cell 0 | cell 1 | ... |
//   ...
//   slot 32 (shared by the rest)  | cell 0 | cell 1 | ... |
//
// A thread owns its slot until it exits, so adding is a plain load and store instead of a locked
// instruction. Threads beyond `exclusive_slots` share the last slot and use fetch_add. All cell
// accesses are relaxed, because the cells are independent statistics and publish no other data.
//
// Recording takes no lock, allocates nothing and touches no string. Handles are resolved once
// (registry.hpp). They are one to three machine words, trivially copyable, and valid for the
// registry's lifetime.
#pragma once

#include <atomic>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <type_traits>

namespace blixard::metrics {

inline constexpr std::size_t cache_line_bytes = 64;
inline constexpr std::size_t exclusive_slots = 32;
inline constexpr std::size_t slots = exclusive_slots + 1;

using cell = std::atomic<std::uint64_t>;

namespace detail {
inline constexpr std::uint32_t unassigned_slot = 0xFFFFFFFF;
/// The calling thread's slot. constinit avoids an initialisation guard and a wrapper call.
extern constinit thread_local std::uint32_t thread_slot;
/// Assigns a free slot on a thread's first event. The slot is released when the thread exits.
std::uint32_t assign_slot() noexcept;
/// Returns the number of slots that threads currently own.
[[nodiscard]] std::size_t owned_slots() noexcept;

[[nodiscard]] inline std::uint32_t this_slot() noexcept {
  const std::uint32_t slot = thread_slot;
  return slot != unassigned_slot ? slot : assign_slot();
}
inline void add(cell& c, std::uint64_t n, bool exclusive) noexcept {
  if (exclusive)
    c.store(c.load(std::memory_order_relaxed) + n, std::memory_order_relaxed);
  else
    c.fetch_add(n, std::memory_order_relaxed);
}
}  // namespace detail

/// A monotonic count of events. Any thread may add to it.
class counter {
 public:
  void add(std::uint64_t n = 1) const noexcept {
    const auto slot = detail::this_slot();
    detail::add(first_[slot * stride_], n, slot < exclusive_slots);
  }

 private:
  friend class registry;
  counter(cell* first, std::size_t stride) noexcept : first_(first), stride_(stride) {}
  cell* first_;         // this counter's cell in slot 0
  std::size_t stride_;  // cells per slot
};

/// A value that can go up and down. It is always set to an absolute value, never adjusted, so it
/// cannot drift. Any thread may set it; the last write wins.
class gauge {
 public:
  void set(double value) const noexcept {
    // release: a peer's slot may be reused, and a scrape that reads the new peer's value must also
    // see the new peer's ID.
    value_->store(value, std::memory_order_release);
  }
  template <class T>
  requires std::is_integral_v<T>
  void set(T value) const noexcept { set(static_cast<double>(value)); }

 private:
  friend class registry;
  explicit gauge(std::atomic<double>* value) noexcept : value_(value) {}
  std::atomic<double>* value_;
};

/// The fixed buckets of a histogram: 2^min_log2, then 2^sub_log2 equal steps per power of two up to
/// 2^max_log2, then infinity. Bounds are inclusive, as Prometheus's `le` is.
struct bucket_layout {
  unsigned min_log2;
  unsigned max_log2;
  unsigned sub_log2;

  /// Returns the number of buckets, including the one for infinity.
  [[nodiscard]] constexpr std::size_t count() const noexcept {
    return ((max_log2 - min_log2) << sub_log2) + 2;
  }
  [[nodiscard]] constexpr std::size_t index(std::uint64_t value) const noexcept {
    const std::uint64_t below = value == 0 ? 0 : value - 1;  // makes the upper bound inclusive
    if (below >> min_log2 == 0) return 0;
    if (below >> max_log2 != 0) return count() - 1;
    const auto power = static_cast<unsigned>(std::bit_width(below)) - 1;
    const auto step = (below >> (power - sub_log2)) & ((std::uint64_t{1} << sub_log2) - 1);
    return 1 + ((power - min_log2) << sub_log2) + step;
  }
  /// Returns the upper bound of bucket `i`, which must not be the last.
  [[nodiscard]] constexpr std::uint64_t bound(std::size_t i) const noexcept {
    if (i == 0) return std::uint64_t{1} << min_log2;
    const auto power = min_log2 + static_cast<unsigned>((i - 1) >> sub_log2);
    const auto step = ((i - 1) & ((std::size_t{1} << sub_log2) - 1)) + 1;
    return (std::uint64_t{1} << power) + (std::uint64_t{step} << (power - sub_log2));
  }
};
/// Nanoseconds: 8.2 us to 69 s, two steps per power of two.
inline constexpr bucket_layout duration_buckets{13, 36, 1};
/// Counts: 1 to 65,536, one step per power of two.
inline constexpr bucket_layout size_buckets{0, 16, 0};

/// A distribution. Any thread may record to it. The buckets and the sum are updated separately, so
/// a concurrent scrape may see an observation in only one of them, but never twice.
class histogram {
 public:
  /// `value` is in nanoseconds (kind::durations) or a plain count (kind::sizes).
  void observe(std::uint64_t value, std::uint64_t times = 1) const noexcept {
    const auto slot = detail::this_slot();
    cell* mine = first_ + slot * stride_;
    const bool exclusive = slot < exclusive_slots;
    detail::add(mine[layout_->index(value)], times, exclusive);
    detail::add(mine[layout_->count()], value * times, exclusive);
  }

 private:
  friend class registry;
  histogram(cell* first, std::size_t stride, const bucket_layout* layout) noexcept
      : first_(first), stride_(stride), layout_(layout) {}
  cell* first_;
  std::size_t stride_;
  const bucket_layout* layout_;
};

}  // namespace blixard::metrics
