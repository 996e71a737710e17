// Judges the drive under this node's data directory by the syncs of its log. An idle node syncs a
// page every few seconds, so silence means that the drive does not respond.
//
// The class is pure, and counts time in Raft's ticks. A process that was stopped gets none, and so
// does not blame its drive for that time.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <utility>

#include "messages/host_report.hpp"

namespace blixard::consensus {

class drive_meter {
 public:
  static constexpr std::uint64_t probe_after_ns = 2'000'000'000;

  void tick(std::uint64_t tick_ns) noexcept { silent_ns_ += tick_ns; }
  void synced(std::uint64_t took_ns) noexcept {
    recent_ms_ = {in_ms(std::min(took_ns, silent_ns_)), recent_ms_[0], recent_ms_[1]};
    // Such a sync looks like a stall if it starts late, so the drive stays stalled between them.
    const bool is_nearly_stalled = recent_ms_[0] >= drive_status::stalled_ms - probe_late_ms;
    const auto silent_ms = in_ms(std::exchange(silent_ns_, 0));
    if (!is_nearly_stalled)
      stall_ms_ = 0;
    else if (silent_ms >= drive_status::stalled_ms)
      stall_ms_ = silent_ms;
  }

  /// A drive is slow after three slow syncs in a row or one stall, and sound after one quick sync.
  [[nodiscard]] drive_status status() const noexcept {
    const auto sync_ms = std::max(stall_ms_, std::ranges::min(recent_ms_));
    return {.sync_ms = sync_ms > drive_status::slow_ms ? sync_ms : 0,
            .silent_ms = in_ms(silent_ns_) >= drive_status::stalled_ms ? in_ms(silent_ns_) : 0};
  }

  /// Returns how long the next sync is likely to take, on this drive or a sound one like it.
  [[nodiscard]] std::uint32_t expected_sync_ms() const noexcept {
    return std::min(recent_ms_[0], drive_status::slow_ms);
  }
  /// Returns how long the node should leave an election to nodes with faster drives.
  [[nodiscard]] std::uint32_t election_delay_ms() const noexcept {
    constexpr std::uint32_t delay_max_ms = 3'000;
    const auto now = status();
    if (now.is_stalled()) return delay_max_ms;
    return now.is_slow() ? std::min(now.sync_ms - drive_status::slow_ms, delay_max_ms) : 0;
  }

 private:
  static constexpr std::uint32_t probe_late_ms = 3'000;  // the longest time without a sync

  [[nodiscard]] static std::uint32_t in_ms(std::uint64_t ns) noexcept {
    return static_cast<std::uint32_t>(std::min<std::uint64_t>(ns / 1'000'000, UINT32_MAX));
  }

  std::uint64_t silent_ns_ = 0;
  std::uint32_t stall_ms_ = 0;                // the last stall, while syncs stay nearly as slow
  std::array<std::uint32_t, 3> recent_ms_{};  // the newest first
};

}  // namespace blixard::consensus
