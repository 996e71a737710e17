// The statistics history of a VM or a host in constant memory: a ring of averages over equal time
// steps. A step without a known value is a gap, and is never interpolated.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <vector>

#include "runtime/stats/values.hpp"

namespace blixard::stats {

struct moment {
  std::uint64_t steady_ms = 0;  // monotonic; determines the step
  std::int64_t unix_ms = 0;     // the same instant as wall-clock time, for display
};

class history {
 public:
  struct span {
    std::uint32_t step_seconds;
    std::uint32_t steps;
  };
  static constexpr span hour{60, 60};
  static constexpr span day{600, 144};

  explicit history(span of) noexcept : span_(of) {}

  void add(const values& now, std::uint64_t steady_ms);
  /// Returns all steps up to the one that contains `now`, or nullopt if all of them are gaps.
  [[nodiscard]] std::optional<pb::Figure::Series> series(kind k, moment now) const;
  /// Returns the ring's memory use: 0 before the first add(), constant afterwards.
  [[nodiscard]] std::size_t bytes() const noexcept { return rows_.capacity() * sizeof(row); }

 private:
  using row = std::array<float, kind_count>;
  [[nodiscard]] std::uint64_t step_ms() const noexcept { return span_.step_seconds * 1000ULL; }

  span span_;
  std::vector<row> rows_;   // step n is at n % steps
  std::uint64_t last_ = 0;  // the most recent step with a sample
  values sums_{};           // sums for that step
  values counts_{};
};

using stat_list = google::protobuf::RepeatedPtrField<pb::Figure>;

/// Fills the gaps in the series of `into` with the values that `other` has for the same time, to
/// the nearest step. `other` was recorded by another node or process. The result is sorted by
/// kind.
void fill_gaps(stat_list& into, const stat_list& other, std::int64_t now_unix_ms);

}  // namespace blixard::stats
