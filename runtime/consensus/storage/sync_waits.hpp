// Measures how many syncs an entry waits for: the sync that writes it, plus the remainder of the
// sync that was running when it arrived.
//
//      sync n          sync n+1              An entry that arrives while the disk is idle waits
//   |---------x-----|---------------|        for 1 sync. One that arrives at a random moment of a
//             '--- 0.4 + 1 ---------'        sync (x) waits for 1.5 on average.
//
// A higher average indicates unnecessary waiting for the disk. The class is pure: the caller passes
// in the time.
#pragma once

#include <algorithm>
#include <cstdint>

namespace blixard::storage {

class sync_waits {
 public:
  /// One sync. Results are in millionths of a sync.
  static constexpr std::uint64_t one = 1'000'000;

  /// Returns the total wait of an entry that arrived at `arrived_ns` and is written by the next
  /// sync.
  [[nodiscard]] std::uint64_t of(std::uint64_t arrived_ns) const noexcept {
    if (arrived_ns >= ended_ns_ || ended_ns_ == started_ns_) return one;
    const auto left = ended_ns_ - std::max(arrived_ns, started_ns_);
    return one + left * one / (ended_ns_ - started_ns_);
  }
  /// Records a completed sync. `started_ns` is the start of the write that preceded it.
  void synced(std::uint64_t started_ns, std::uint64_t ended_ns) noexcept {
    started_ns_ = started_ns;
    ended_ns_ = std::max(started_ns, ended_ns);
  }

 private:
  std::uint64_t started_ns_ = 0;  // start of the latest sync
  std::uint64_t ended_ns_ = 0;
};

}  // namespace blixard::storage
