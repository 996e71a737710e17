// Space that is kept for the day on which there is none: the file `reserve`.
//
// A full disk takes no entries, so no snapshot that covers them, so no segment of the log can go:
// a node whose own log has filled the disk would never get out of that. What it takes to get out
// fits into this file, which is given up for that alone.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "runtime/consensus/storage/file_system.hpp"

namespace blixard::storage {

class reserve {
 public:
  /// Finds what a former process left. Nothing here is an error: without it a full disk waits for
  /// somebody to make space, that is all.
  reserve(file_system& fs, const std::string& dir);

  /// Makes it `bytes` large if it is smaller and there is twice what that takes.
  void keep(std::uint64_t bytes, std::uint64_t free);
  /// Its space is free when this returns.
  void give_up();
  /// 0: it was given up, or there was no space for it yet.
  [[nodiscard]] std::uint64_t size() const noexcept { return size_; }

 private:
  std::unique_ptr<file> file_;  // stays open: a descriptor may be what is lacking, too
  std::uint64_t size_ = 0;
};

}  // namespace blixard::storage
