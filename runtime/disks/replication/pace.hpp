// The speed of a resynchronisation: its bandwidth limit, how much it may have in flight, and the
// reports of its progress. Pure.
#pragma once

#include <algorithm>
#include <cstdint>

namespace blixard::replication {

/// Returns the stricter of two bandwidth limits, where 0 is none.
[[nodiscard]] constexpr std::uint64_t stricter_limit(std::uint64_t a, std::uint64_t b) noexcept {
  return a == 0 || b == 0 ? a + b : std::min(a, b);
}

/// Spaces transfers so that they average at most a given rate.
class pacer {
 public:
  /// Returns the time from which the next transfer may start.
  [[nodiscard]] std::uint64_t next_ms() const noexcept { return (next_us_ + 999) / 1'000; }
  /// Records a transfer that starts now. A rate of 0 means no limit.
  void sent(std::uint64_t bytes, std::uint64_t bytes_per_second, std::uint64_t now_ms) noexcept {
    constexpr std::uint64_t burst_ms = 50;  // makes up for timers that fire late
    const auto begin_us = std::max(next_us_, (now_ms - std::min(now_ms, burst_ms)) * 1'000);
    next_us_ = bytes_per_second == 0 ? 0 : begin_us + bytes * 1'000'000 / bytes_per_second;
  }

 private:
  std::uint64_t next_us_ = 0;
};

/// How many ranges a copy may have in flight. TCP alone would fill the queue of a slow link, and
/// other guests' writes would wait in it. So, as in LEDBAT (RFC 6817), the window shrinks when a
/// transfer takes longer than the quickest one by more than `queue_ms`.
class copy_window {
 public:
  static constexpr std::uint32_t ranges_max = 64;
  static constexpr std::uint64_t queue_ms = 10;

  [[nodiscard]] std::uint32_t ranges() const noexcept { return static_cast<std::uint32_t>(size_); }
  /// Each round trip multiplies the window by at most 2, and by no less than 0.75.
  void arrived(std::uint32_t count, std::uint64_t took_ms) noexcept {
    quickest_ms_ = std::min(quickest_ms_, took_ms);
    const auto waited = static_cast<double>(took_ms - quickest_ms_) / queue_ms;
    size_ = std::clamp<double>(size_ + count * std::max(1 - waited, -0.25), 2, ranges_max);
  }
  /// The quickest transfer may have waited behind another copy, so the pipeline is emptied
  /// regularly. Returns true while that is due.
  [[nodiscard]] bool must_drain(bool is_empty, std::uint64_t now_ms) noexcept {
    if (is_empty) drained_ms_ = now_ms;
    return now_ms - drained_ms_ > 500 + 16 * quickest_ms_;
  }

 private:
  double size_ = 8;
  std::uint64_t quickest_ms_ = UINT32_MAX;
  std::uint64_t drained_ms_ = 0;
};

/// The progress of one phase of work, as last reported. Each report is a Raft log entry, so the
/// values change only for 5 % and a second, or after half a minute.
class progress_meter {
 public:
  progress_meter() = default;
  /// Begins a phase that has `total` units of work.
  progress_meter(std::uint64_t total, std::uint64_t now_ms) noexcept
      : total_(total), began_ms_(now_ms), reported_ms_(now_ms) {}

  [[nodiscard]] std::uint32_t percent_at(std::uint64_t left) const noexcept {
    return left >= total_ ? 0
                          : static_cast<std::uint32_t>(100 - (100 * left + total_ - 1) / total_);
  }
  /// Returns true if the reported values have changed.
  bool update(std::uint64_t left, std::uint64_t now_ms) noexcept {
    const auto since_ms = now_ms - reported_ms_;
    const bool is_step = percent_at(left) >= percent_ + 5 && since_ms >= 1'000;
    if (left >= total_ || (!is_step && since_ms < 30'000)) return false;
    const auto ms = static_cast<double>(now_ms - began_ms_) * static_cast<double>(left) /
                    static_cast<double>(total_ - left);
    seconds_left_ = static_cast<std::uint32_t>(std::min(ms / 1'000 + 1, 1e9));
    percent_ = std::max(percent_, percent_at(left));
    reported_ms_ = now_ms;
    return true;
  }
  [[nodiscard]] std::uint32_t percent() const noexcept { return percent_; }
  /// 0 until the first report.
  [[nodiscard]] std::uint32_t seconds_left() const noexcept { return seconds_left_; }

 private:
  std::uint64_t total_ = 0;
  std::uint64_t began_ms_ = 0;
  std::uint64_t reported_ms_ = 0;
  std::uint32_t percent_ = 0;
  std::uint32_t seconds_left_ = 0;
};

}  // namespace blixard::replication
