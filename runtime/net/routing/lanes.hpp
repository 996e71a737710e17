// Four priority queues (lanes) with a guaranteed minimum share for the lower ones (README.md,
// "Priorities").
//
//   critical  ####           Strict priority: an item overtakes everything that is queued in
//   high      #########      lower lanes.
//   normal    ############   Floor: a class that has been passed over `floor - 1` times is
//   low       ##########...  served next, so that no class starves.
//
// Each lane has its own limits in items and bytes, so a full lower lane never blocks a critical
// item. At a limit, `push` returns `refused` and a retry delay. The caller decides whether to apply
// back-pressure, answer `overloaded` or drop the item.
//
// Superseding: a critical item may have a key (message kind and peer). It then replaces a queued
// item with the same key, in the same position. A peer that stops reading for a while thus receives
// only the newest heartbeat, and the critical lane is no longer than the number of keys.
//
// All operations are amortised O(1). Not thread-safe, but any thread may read the counters.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <utility>

#include "messages/check.hpp"
#include "messages/frame.hpp"
#include "runtime/net/routing/counter.hpp"
#include "runtime/net/routing/ring.hpp"
#include "runtime/net/routing/supersede_index.hpp"

namespace blixard::routing {

/// The limits of one lane. An empty lane accepts one item of any size, so that an item larger than
/// `max_bytes` is not refused forever.
struct lane_limits {
  std::size_t max_items = 0;
  std::size_t max_bytes = 0;
  std::uint32_t retry_after_ms = 0;  // retry delay returned with a refusal
};

struct lanes_config {
  std::array<lane_limits, priority_count> lane;
  // A waiting class is passed over at most floor - 1 times before it is served. If several classes
  // reach that count, they are served one after another. 0 means strict priority without a floor.
  std::uint32_t floor = 16;
};

enum class push_result : std::uint8_t { accepted, superseded, refused };

struct push_outcome {
  push_result result = push_result::accepted;
  std::uint32_t retry_after_ms = 0;  // set only with `refused`
};

/// Counters of one lane. One writer (the owner of the lanes), readers on any thread.
struct lane_counters {
  counter queued_items;
  counter queued_bytes;
  counter sent;        // items popped
  counter dropped;     // items refused, or cleared unsent
  counter superseded;  // items replaced by a newer one of the same key
};

template <class T>
class lanes {
 public:
  /// An item returned by `pop`. Pass it unchanged to `restore` to put it back.
  struct item {
    T value{};
    std::uint64_t key = 0;
    std::size_t bytes = 0;
    priority cls = priority::normal;
    std::uint32_t passed = 0;  // how often its class had been passed over
  };

  explicit lanes(const lanes_config& config) : config_(config) {}

  /// Queues `value`. A critical item with a non-zero `key` replaces a queued item with the same key
  /// (`superseded`). If the lane is full, returns `refused` and destroys `value`.
  [[nodiscard]] push_outcome push(priority cls, T value, std::size_t bytes, std::uint64_t key = 0);

  /// Removes and returns the next item, by priority and floor. Returns nullopt if all lanes are
  /// empty.
  [[nodiscard]] std::optional<item> pop();

  /// Undoes the most recent `pop`: the item is first in its lane again, and the pop does not count
  /// towards the floor. Limits do not apply. Restore several items in reverse order.
  void restore(item i);

  /// Drops everything (counted as dropped).
  void clear() noexcept;

  [[nodiscard]] bool empty() const noexcept { return items_ == 0; }
  [[nodiscard]] std::size_t size() const noexcept { return items_; }
  [[nodiscard]] std::size_t bytes() const noexcept { return bytes_; }
  [[nodiscard]] std::size_t size(priority cls) const noexcept { return lane(cls).queue.size(); }
  /// Any thread.
  [[nodiscard]] const lane_counters& counters(priority cls) const noexcept {
    return lane(cls).counters;
  }

 private:
  struct slot {
    T value{};
    std::uint64_t key = 0;
    std::size_t bytes = 0;
  };
  struct one_lane {
    ring<slot> queue;
    std::size_t bytes = 0;
    std::uint32_t passed = 0;  // pops from more urgent lanes while this one waited
    lane_counters counters;
  };

  [[nodiscard]] one_lane& lane(priority cls) noexcept {
    return lanes_[static_cast<std::size_t>(cls)];
  }
  [[nodiscard]] const one_lane& lane(priority cls) const noexcept {
    return lanes_[static_cast<std::size_t>(cls)];
  }
  [[nodiscard]] bool supersede(one_lane& l, T& value, std::size_t bytes, std::uint64_t key);
  void account(one_lane& l, std::size_t added, std::size_t removed) noexcept;
  [[nodiscard]] std::optional<std::size_t> next_lane() noexcept;

  lanes_config config_;
  std::array<one_lane, priority_count> lanes_;
  supersede_index index_;  // key of a waiting critical item -> its position in the ring
  std::size_t items_ = 0;
  std::size_t bytes_ = 0;
};

template <class T>
push_outcome lanes<T>::push(priority cls, T value, std::size_t bytes, std::uint64_t key) {
  auto& l = lane(cls);
  const bool keyed = key != 0 && cls == priority::critical;
  if (keyed && supersede(l, value, bytes, key)) return {push_result::superseded, 0};
  const auto& limit = config_.lane[static_cast<std::size_t>(cls)];
  const bool full =
      l.queue.size() >= limit.max_items || (!l.queue.empty() && l.bytes + bytes > limit.max_bytes);
  if (full) {
    l.counters.dropped.add();
    return {push_result::refused, limit.retry_after_ms};
  }
  const auto position = l.queue.push_back(slot{std::move(value), keyed ? key : 0, bytes});
  if (keyed) index_.put(key, position);
  ++items_;
  account(l, bytes, 0);
  return {push_result::accepted, 0};
}

template <class T>
std::optional<typename lanes<T>::item> lanes<T>::pop() {
  const auto chosen = next_lane();
  if (!chosen) return std::nullopt;
  auto& l = lanes_[*chosen];
  const auto passed = std::exchange(l.passed, 0);
  slot s = l.queue.pop_front();
  if (s.key != 0) index_.remove(s.key);
  --items_;
  account(l, 0, s.bytes);
  l.counters.sent.add();
  return item{std::move(s.value), s.key, s.bytes, static_cast<priority>(*chosen), passed};
}

template <class T>
void lanes<T>::restore(item i) {
  auto& l = lane(i.cls);
  const auto bytes = i.bytes;
  const auto key = i.key;
  const auto position = l.queue.push_front(slot{std::move(i.value), key, bytes});
  if (key != 0) index_.put(key, position);
  ++items_;
  account(l, bytes, 0);
  l.counters.sent.sub(1);
  l.passed = i.passed;
  for (auto c = static_cast<std::size_t>(i.cls) + 1; c < priority_count; ++c)
    if (lanes_[c].passed != 0) --lanes_[c].passed;
}

template <class T>
void lanes<T>::clear() noexcept {
  for (auto& l : lanes_) {
    l.counters.dropped.add(l.queue.size());
    l.queue.clear();
    l.passed = 0;
    account(l, 0, l.bytes);
  }
  index_.clear();
  items_ = 0;
}

template <class T>
bool lanes<T>::supersede(one_lane& l, T& value, std::size_t bytes, std::uint64_t key) {
  const auto position = index_.find(key);
  if (!position) return false;
  slot& s = l.queue.at(*position);
  CHECK_EQ(s.key, key);
  const auto before = s.bytes;
  s.value = std::move(value);
  s.bytes = bytes;
  account(l, bytes, before);
  l.counters.superseded.add();
  return true;
}

template <class T>
void lanes<T>::account(one_lane& l, std::size_t added, std::size_t removed) noexcept {
  l.bytes = l.bytes + added - removed;
  bytes_ = bytes_ + added - removed;
  l.counters.queued_bytes.set(l.bytes);
  l.counters.queued_items.set(l.queue.size());
}

// Selects the most urgent non-empty lane, unless a lower one has been passed over floor - 1 times.
// If several have, the most urgent of them goes first.
template <class T>
std::optional<std::size_t> lanes<T>::next_lane() noexcept {
  std::optional<std::size_t> chosen;
  for (std::size_t c = 0; c < priority_count; ++c) {
    if (lanes_[c].queue.empty()) continue;
    if (!chosen) chosen = c;
    if (config_.floor != 0 && lanes_[c].passed + 1 >= config_.floor) {
      chosen = c;
      break;
    }
  }
  if (!chosen) return chosen;
  for (std::size_t c = *chosen + 1; c < priority_count; ++c)
    if (!lanes_[c].queue.empty()) ++lanes_[c].passed;
  return chosen;
}

}  // namespace blixard::routing
