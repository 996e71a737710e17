// The timers of one loop, in a binary heap that tracks each timer's position. Cancelling takes
// O(log n) and leaves no stale entry. The caller supplies the time.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <vector>

namespace blixard::net {

/// Identifies a timer until it fires (one-shot timers) or is cancelled. IDs are not reused.
struct timer_id {
  std::uint32_t slot = 0;
  std::uint32_t generation = 0;  // 0 means no timer
  [[nodiscard]] explicit operator bool() const noexcept { return generation != 0; }
  friend bool operator==(timer_id, timer_id) = default;
};

class timer_queue {
 public:
  using callback = std::function<void()>;

  /// Adds a timer that fires at `due_ns`. If `period_ns` is not 0, it repeats at multiples of the
  /// period after `due_ns`, so it does not drift. Missed periods are skipped.
  timer_id add(std::uint64_t due_ns, std::uint64_t period_ns, callback fn);
  /// Returns false if the timer has already fired or been cancelled. May be called from a callback,
  /// even for the callback's own timer.
  bool cancel(timer_id id) noexcept;
  /// Runs up to `max` callbacks that are due at `now_ns`, and returns how many ran.
  std::size_t run_due(std::uint64_t now_ns, std::size_t max);
  /// Returns the due time of the earliest timer, if any.
  [[nodiscard]] std::optional<std::uint64_t> next_due() const noexcept;
  [[nodiscard]] std::size_t size() const noexcept { return heap_.size(); }

 private:
  struct slot {
    std::uint64_t due_ns = 0;
    std::uint64_t order = 0;  // timers due at the same time fire in the order they were set
    std::uint64_t period_ns = 0;
    callback fn;
    std::uint32_t generation = 1;
    std::uint32_t place = 0;  // position in heap_
    bool queued = false;
  };

  [[nodiscard]] bool earlier(std::uint32_t a, std::uint32_t b) const noexcept;
  void put(std::size_t place, std::uint32_t index) noexcept;
  void sift_up(std::size_t place) noexcept;
  void sift_down(std::size_t place) noexcept;
  void enqueue(std::uint32_t index);
  void dequeue(std::uint32_t index) noexcept;
  void retire(std::uint32_t index) noexcept;

  std::vector<slot> slots_;
  std::vector<std::uint32_t> heap_;  // slot numbers
  std::vector<std::uint32_t> free_;
  std::uint64_t order_ = 0;
};

}  // namespace blixard::net
