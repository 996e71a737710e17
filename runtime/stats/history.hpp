// The past of a VM's figures in memory that never grows: a ring of averages over equal steps.
//
// A step without a known value is a gap, and stays one. Pure.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <vector>

#include "runtime/stats/values.hpp"

namespace blixard::stats {

struct moment {
  std::uint64_t steady_ms = 0;  // never goes back: steps are counted by it
  std::int64_t unix_ms = 0;     // the same instant, for people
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
  /// All steps up to the one of `now`; nothing: all of them are gaps.
  [[nodiscard]] std::optional<pb::Figure::Series> series(kind k, moment now) const;
  /// What the ring takes: nothing before the first add(), then always the same.
  [[nodiscard]] std::size_t bytes() const noexcept { return rows_.capacity() * sizeof(row); }

 private:
  using row = std::array<float, kind_count>;
  [[nodiscard]] std::uint64_t step_ms() const noexcept { return span_.step_seconds * 1000ULL; }

  span span_;
  std::vector<row> rows_;   // step n is at n % steps
  std::uint64_t last_ = 0;  // the step that was added to last
  values sums_{};           // of that one
  values counts_{};
};

}  // namespace blixard::stats
