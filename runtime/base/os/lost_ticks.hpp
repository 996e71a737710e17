// Counts the ticks that a periodic timer has missed.
//
// A timer that is late by more than one period fires only once for all the ticks it missed. Ticks
// are never early, so the tick with the smallest delay so far defines when ticks are due:
//
//   due     1         2         3         4         5
//   fired    x           x                    x      x      2 and 4 are late; 3 is lost
#pragma once

#include <cstdint>

#include "messages/check.hpp"

namespace blixard {

class lost_ticks {
 public:
  explicit lost_ticks(std::uint64_t period_ns) noexcept : period_ns_(period_ns) {}

  /// Records a tick, and returns how many ticks were missed since the previous one. `now_ns` must
  /// never decrease. Precondition: the period is not 0.
  [[nodiscard]] std::uint64_t before(std::uint64_t now_ns) {
    CHECK_GT(period_ns_, std::uint64_t{0});
    if (due_ns_ == 0 || now_ns < due_ns_) due_ns_ = now_ns;
    const auto lost = (now_ns - due_ns_) / period_ns_;
    due_ns_ += (lost + 1) * period_ns_;
    return lost;
  }

 private:
  std::uint64_t period_ns_;
  std::uint64_t due_ns_ = 0;  // when the next tick is due; 0 before the first tick
};

}  // namespace blixard
