// The `reserve` file holds back space for recovering from a full disk.
//
// A full disk accepts no entries. Without new entries there is no new snapshot, and without a
// snapshot no log segment can be deleted. A node whose own log filled the disk could therefore
// never recover. The reserve is large enough for the snapshot that breaks this cycle, and is
// released only for that purpose.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "runtime/consensus/storage/file_system.hpp"

namespace blixard::storage {

class reserve {
 public:
  /// Opens or creates the file. Errors are ignored: without a reserve, an operator has to free
  /// space on a full disk.
  reserve(file_system& fs, const std::string& dir);

  /// Grows the file to `bytes` if it is smaller and the free space is at least twice the growth.
  void grow_to(std::uint64_t bytes, std::uint64_t free);
  /// Releases the reserve. Its space is free when this returns.
  void release();
  /// Returns 0 if the reserve was released or could not be allocated yet.
  [[nodiscard]] std::uint64_t size() const noexcept { return size_; }

 private:
  std::unique_ptr<file> file_;  // kept open, because file descriptors may run out too
  std::uint64_t size_ = 0;
};

}  // namespace blixard::storage
