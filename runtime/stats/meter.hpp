// From what the kernel has counted to figures: rates are the differences of two readings.
//
// A rate is not known before the second reading, nor where its counter has gone back: a process has
// ended and taken its part along, or a link was made anew. Pure.
#pragma once

#include <cstdint>

#include "runtime/stats/values.hpp"

namespace blixard::stats {

class meter {
 public:
  /// `reading`: levels as they are, rates as their counters (seconds, bytes). `now_ms`: of a clock
  /// that never goes back.
  void take(const values& reading, std::uint64_t now_ms) noexcept;
  /// What was read has ended: the next reading is of other counters.
  void interrupt() noexcept { last_ = now_ = nothing_known; }

  [[nodiscard]] const values& now() const noexcept { return now_; }
  /// Of rates: what came since their first reading. It never falls, also across interruptions.
  [[nodiscard]] const values& totals() const noexcept { return totals_; }

 private:
  values last_ = nothing_known;
  values now_ = nothing_known;
  values totals_ = nothing_known;
  std::uint64_t last_ms_ = 0;
};

}  // namespace blixard::stats
