// A double-ended queue in one block of memory, which doubles when it is full and never shrinks.
//
// Positions are sequence numbers. An element keeps its position while it is queued, so an index can
// refer to it. `std::deque` has no stable positions, and it allocates and frees blocks in the
// steady state.
#pragma once

#include <cstddef>
#include <cstdint>
#include <utility>
#include <vector>

#include "messages/check.hpp"

namespace blixard::routing {

/// T must be default-constructible and movable. A popped slot is overwritten with T{}.
template <class T>
class ring {
 public:
  using position = std::uint64_t;

  [[nodiscard]] bool empty() const noexcept { return first_ == end_; }
  [[nodiscard]] std::size_t size() const noexcept {
    return static_cast<std::size_t>(end_ - first_);
  }

  position push_back(T value) {
    if (size() == slots_.size()) grow();
    slot_at(end_) = std::move(value);
    return end_++;
  }
  position push_front(T value) {
    if (size() == slots_.size()) grow();
    slot_at(--first_) = std::move(value);
    return first_;
  }
  /// Precondition: not empty.
  [[nodiscard]] T pop_front() {
    CHECK(!empty());
    return std::exchange(slot_at(first_++), T{});
  }
  /// Precondition: `p` is the position of a queued element.
  [[nodiscard]] T& at(position p) {
    CHECK_LT(p - first_, size());
    return slot_at(p);
  }
  void clear() noexcept {
    while (first_ != end_) slot_at(first_++) = T{};
  }

 private:
  // Positions start far above 0, because push_front needs numbers below the first.
  static constexpr position origin = position{1} << 62;
  static constexpr std::size_t initial = 16;

  [[nodiscard]] T& slot_at(position p) noexcept { return slots_[p & (slots_.size() - 1)]; }

  void grow() {
    std::vector<T> next(slots_.empty() ? initial : slots_.size() * 2);
    for (position p = first_; p != end_; ++p) next[p & (next.size() - 1)] = std::move(slot_at(p));
    slots_ = std::move(next);
  }

  std::vector<T> slots_;  // size is 0 or a power of two
  position first_ = origin;
  position end_ = origin;
};

}  // namespace blixard::routing
