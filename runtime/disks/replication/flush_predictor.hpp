// Predicts the guest's next flush, so that the relay can send it right behind the last write.
//
//   write flush write flush write ...       a database: one write, one flush
//   w w w flush w flush w w w flush ...     a journal: some blocks, then the commit block
//
// A synced write then costs one round trip instead of two. The predictor assumes that a repeating
// pattern continues. A wrong guess costs one extra sync, which delays the next one.
#pragma once

#include <array>
#include <cstdint>

namespace blixard::replication {

class flush_predictor {
 public:
  /// Flushes with more writes than this between them are not predicted; their sync is slow anyway.
  static constexpr std::uint32_t writes_max = 32;

  /// Counts a write. Returns true if a flush is expected next.
  [[nodiscard]] bool wrote() noexcept {
    ++writes_;
    return writes_ == expected_;
  }
  void flushed() noexcept {
    if (writes_ == 0) return;  // QEMU sends one flush per disk; ignore the repeats
    const bool repeats = last_[1] == writes_ && last_[2] == last_[0];
    last_ = {writes_, last_[0], last_[1]};
    // If the last two counts repeated the two before them, expect the second-last count next.
    expected_ = repeats && last_[1] <= writes_max ? last_[1] : 0;
    writes_ = 0;
  }

 private:
  /// The number of writes before each of the last flushes, newest first.
  std::array<std::uint32_t, 3> last_{};
  std::uint32_t writes_ = 0;    // since the last flush
  std::uint32_t expected_ = 0;  // predicted writes until the next flush; 0: unknown
};

}  // namespace blixard::replication
