// Maps the disks of a VM onto one sequence of 64 KiB ranges. The disks are laid out end to end, and
// each one starts at a range boundary.
#pragma once

#include <algorithm>
#include <cstdint>
#include <vector>

#include "runtime/disks/io/wire.hpp"
#include "runtime/disks/replication/range_set.hpp"

namespace blixard::disks {

/// A byte extent on one disk.
struct place {
  std::uint8_t disk = 0;
  std::uint64_t offset = 0;  // bytes
  std::uint64_t length = 0;
  friend bool operator==(const place&, const place&) = default;
};

class layout {
 public:
  void add(std::uint64_t bytes) {
    begins_.push_back(ranges_);
    sizes_.push_back(bytes);
    ranges_ += (bytes + range_bytes - 1) / range_bytes;
  }
  [[nodiscard]] std::uint64_t ranges() const noexcept { return ranges_; }
  /// Returns the first range of each disk.
  [[nodiscard]] const std::vector<std::uint64_t>& starts() const noexcept { return begins_; }
  [[nodiscard]] std::uint64_t size_of(std::size_t disk) const noexcept { return sizes_[disk]; }

  /// Returns false from 256 TiB on. Such disks have no change maps.
  [[nodiscard]] bool fits_in_a_run() const noexcept { return ranges_ <= UINT32_MAX; }
  /// Precondition: fits_in_a_run().
  [[nodiscard]] replication::range_run ranges_of_disk(std::uint8_t disk) const noexcept {
    return ranges_of({disk, 0, sizes_[disk]});
  }
  /// Returns the ranges that an extent touches; always at least one.
  [[nodiscard]] replication::range_run ranges_of(const place& p) const noexcept {
    const auto first = p.offset / range_bytes;
    const auto last = (p.offset + std::max<std::uint64_t>(p.length, 1) - 1) / range_bytes;
    return {begins_[p.disk] + first, static_cast<std::uint32_t>(last - first + 1)};
  }

  /// Splits `s` into one extent per disk, and calls f(extent, index of its first range within `s`)
  /// for each.
  template <class F>
  void for_each_extent(replication::range_run s, F&& f) const {
    std::uint32_t done = 0;
    for (std::size_t disk = 0; disk < begins_.size() && done < s.count; ++disk) {
      const auto first = s.first + done;
      const auto end = disk + 1 < begins_.size() ? begins_[disk + 1] : ranges_;
      if (first >= end) continue;
      const auto count = std::min<std::uint64_t>(s.count - done, end - first);
      const auto offset = (first - begins_[disk]) * range_bytes;
      const auto length = std::min<std::uint64_t>(count * range_bytes, sizes_[disk] - offset);
      f(place{static_cast<std::uint8_t>(disk), offset, length}, done);
      done += static_cast<std::uint32_t>(count);
    }
  }

 private:
  std::vector<std::uint64_t> begins_;  // first range of each disk
  std::vector<std::uint64_t> sizes_;   // bytes
  std::uint64_t ranges_ = 0;
};

}  // namespace blixard::disks
