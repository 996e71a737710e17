// How many ticks of a periodic timer did not come.
//
// A timer that is late by more than a period runs once for all that it missed. Its ticks are never
// early, so whichever came soonest so far shows when they are due:
//
//   due   |         |         |         |         |
//   come  |.        |   .     .............. .    |.        one is lost, a late one is not
#pragma once

#include <cstdint>

#include "messages/check.hpp"

namespace blixard {

class lost_ticks {
 public:
  explicit lost_ticks(std::uint64_t period_ns) noexcept : period_ns_(period_ns) {}

  /// A tick has come: how many between the one before it and this one did not. `now_ns` never
  /// falls. Precondition: the period is not 0.
  [[nodiscard]] std::uint64_t before(std::uint64_t now_ns) {
    CHECK_GT(period_ns_, std::uint64_t{0});
    if (due_ns_ == 0 || now_ns < due_ns_) due_ns_ = now_ns;
    const auto lost = (now_ns - due_ns_) / period_ns_;
    due_ns_ += (lost + 1) * period_ns_;
    return lost;
  }

 private:
  std::uint64_t period_ns_;
  std::uint64_t due_ns_ = 0;  // the next one; 0: none has come
};

}  // namespace blixard
