// Converts kernel counters to statistics. A rate is computed from the difference of two readings.
//
// A rate is unknown before the second reading, and when its counter decreases, for example because
// a process exited or an interface was recreated.
#pragma once

#include <cstdint>

#include "runtime/stats/values.hpp"

namespace blixard::stats {

class meter {
 public:
  /// Takes a reading, which holds current values for gauges and cumulative counters (seconds,
  /// bytes) for rates. `now_ms` must be monotonic.
  void add_reading(const values& reading, std::uint64_t now_ms) noexcept;
  /// Discards the last reading, because the next one comes from different counters.
  void interrupt() noexcept { last_ = now_ = nothing_known; }

  [[nodiscard]] const values& now() const noexcept { return now_; }
  /// Returns the total of each rate's counter since its first reading. Totals never decrease, even
  /// across interruptions.
  [[nodiscard]] const values& totals() const noexcept { return totals_; }

 private:
  values last_ = nothing_known;
  values now_ = nothing_known;
  values totals_ = nothing_known;
  std::uint64_t last_ms_ = 0;
};

}  // namespace blixard::stats
