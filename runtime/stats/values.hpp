// An array with one number for each kind of statistic (pb::Figure::Kind).
//
// Unknown values are NaN. NaN propagates through sums and differences, so an unknown value never
// turns into 0.
#pragma once

#include <array>
#include <cmath>
#include <cstddef>
#include <limits>

#include "messages/schema/stats.pb.h"

namespace blixard::stats {

using kind = pb::Figure::Kind;
inline constexpr std::size_t kind_count = pb::Figure::Kind_ARRAYSIZE;
using values = std::array<double, kind_count>;

inline constexpr double unknown = std::numeric_limits<double>::quiet_NaN();
[[nodiscard]] inline bool is_known(double value) noexcept { return !std::isnan(value); }

inline constexpr values nothing_known = [] {
  values out{};
  out.fill(unknown);
  return out;
}();

/// Returns true if the statistic is the rate of a kernel counter. The other kinds are gauges.
[[nodiscard]] constexpr bool is_rate(std::size_t k) noexcept {
  return k == pb::Figure::CPU || k == pb::Figure::DISK_READ || k == pb::Figure::DISK_WRITE ||
         k == pb::Figure::NETWORK_IN || k == pb::Figure::NETWORK_OUT;
}

/// Returns the sum of the known operands, or unknown if neither is known.
[[nodiscard]] inline double sum_of_known(double a, double b) noexcept {
  return is_known(a) && is_known(b) ? a + b : is_known(a) ? a : b;
}

/// Returns the current value of a statistic in a pb::VmFigures or pb::NodeFigures.
template <class Subject>
[[nodiscard]] double now_of(const Subject& subject, kind k) noexcept {
  for (const auto& statistic : subject.figures())
    if (statistic.kind() == k && statistic.has_now()) return statistic.now();
  return unknown;
}

/// Returns the memory in use, preferring the guest's own report, which is more accurate than the
/// host's.
template <class Subject>
[[nodiscard]] double memory_of(const Subject& subject) noexcept {
  const auto inside = now_of(subject, pb::Figure::GUEST_MEMORY);
  return is_known(inside) ? inside : now_of(subject, pb::Figure::HOST_MEMORY);
}

}  // namespace blixard::stats
