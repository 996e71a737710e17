#include "runtime/stats/meter.hpp"

namespace blixard::stats {

void meter::add_reading(const values& reading, std::uint64_t now_ms) noexcept {
  const double seconds = static_cast<double>(now_ms - last_ms_) / 1000;
  for (std::size_t k = 0; k < kind_count; ++k) {
    now_[k] = is_rate(k) ? unknown : reading[k];
    if (!is_rate(k) || !is_known(reading[k])) continue;
    if (!is_known(totals_[k])) totals_[k] = 0;
    const double more = reading[k] - last_[k];
    if (!is_known(more) || more < 0) continue;
    totals_[k] += more;
    if (seconds > 0) now_[k] = more / seconds;
  }
  last_ = reading;
  last_ms_ = now_ms;
}

}  // namespace blixard::stats
