// One number for each thing that is measured (pb::Figure::Kind).
//
// What is not known is NaN. It stays that in every sum and difference, so that nothing unknown can
// turn into 0 on its way.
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

/// The kernel counts it up, and the figure is how fast. The others are levels.
[[nodiscard]] constexpr bool is_rate(std::size_t k) noexcept {
  return k == pb::Figure::CPU || k == pb::Figure::DISK_READ || k == pb::Figure::DISK_WRITE ||
         k == pb::Figure::NETWORK_IN || k == pb::Figure::NETWORK_OUT;
}

/// Of those that are known; unknown where none is.
[[nodiscard]] inline double sum_of_known(double a, double b) noexcept {
  return is_known(a) && is_known(b) ? a + b : is_known(a) ? a : b;
}

/// What an answer says of now. `Subject`: pb::VmFigures or pb::NodeFigures.
template <class Subject>
[[nodiscard]] double now_of(const Subject& subject, kind k) noexcept {
  for (const auto& statistic : subject.figures())
    if (statistic.kind() == k && statistic.has_now()) return statistic.now();
  return unknown;
}

/// The memory that it uses: the guest knows that better than its host.
template <class Subject>
[[nodiscard]] double memory_of(const Subject& subject) noexcept {
  const auto inside = now_of(subject, pb::Figure::GUEST_MEMORY);
  return is_known(inside) ? inside : now_of(subject, pb::Figure::HOST_MEMORY);
}

}  // namespace blixard::stats
