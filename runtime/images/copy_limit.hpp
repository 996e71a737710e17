// The bandwidth limit that all image copies of a node share, in both directions. Thread-safe.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <mutex>

#include "runtime/base/os/clocks.hpp"
#include "runtime/disks/replication/pace.hpp"

namespace blixard::images {

class copy_limit {
 public:
  /// 0 removes the limit.
  void set(std::uint64_t bytes_per_second) noexcept { rate_ = bytes_per_second; }
  [[nodiscard]] bool is_set() const noexcept { return rate_ != 0; }

  /// Counts a transfer, and returns how long it has to wait.
  [[nodiscard]] std::chrono::milliseconds reserve(std::uint64_t bytes) {
    const std::scoped_lock lock{mutex_};
    const auto now_ms = monotonic_ms();
    const auto due_ms = is_set() ? std::max(pacer_.next_ms(), now_ms) : now_ms;
    pacer_.sent(bytes, rate_, now_ms);
    return std::chrono::milliseconds{due_ms - now_ms};
  }

 private:
  std::atomic<std::uint64_t> rate_{0};
  std::mutex mutex_;
  replication::pacer pacer_;
};

}  // namespace blixard::images
