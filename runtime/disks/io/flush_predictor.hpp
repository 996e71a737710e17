// When a copy begins to sync without being asked, so that it is done when it is asked.
//
//   write flush write flush write ...       a data base: one write, one flush
//   w w w flush w flush w w w flush ...     a journal: some blocks, then the one that commits them
//
// QEMU flushes the disks of a quorum one after the other: without this the guest waits for the sync
// here, and then for the one there. A guest that repeats itself is believed; a sync too many costs
// one sync, and the next one waits for it. Pure.
#pragma once

#include <array>
#include <cstdint>

namespace blixard::disks {

class flush_predictor {
 public:
  /// More writes than this between two flushes are no rhythm: their sync takes long by itself.
  static constexpr std::uint32_t writes_max = 32;

  /// Whether a sync should begin now.
  [[nodiscard]] bool wrote() noexcept {
    ++writes_;
    return writes_ == expected_;
  }
  void flushed() noexcept {
    if (writes_ == 0) return;  // one flush for each disk, or one too many
    const bool repeats = last_[1] == writes_ && last_[2] == last_[0];
    last_ = {writes_, last_[0], last_[1]};
    // The one before the last comes again, if the last two came again.
    expected_ = repeats && last_[1] <= writes_max ? last_[1] : 0;
    writes_ = 0;
  }

 private:
  std::array<std::uint32_t, 3> last_{};  // writes before each of the last flushes, the newest first
  std::uint32_t writes_ = 0;             // since the last flush
  std::uint32_t expected_ = 0;           // until the next one; 0: not known
};

}  // namespace blixard::disks
