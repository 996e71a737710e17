// Gives a new replica the content of its disk's image, if this node has that image. The replica's
// source then has to send only what the guest has changed.
//
// Nothing here is trusted: the replica is compared with its source in full. The copy may therefore
// be partial, and the image is not checked.
#pragma once

#include <functional>
#include <semaphore>
#include <string>

#include "runtime/disks/pools/pool_manager.hpp"
#include "runtime/images/files.hpp"

namespace blixard::images {

class replica_filler {
 public:
  static constexpr int copies_max = 2;  // at a time; further ones wait

  explicit replica_filler(const std::string& data_dir) : store_(data_dir) {}

  /// Creates `path` as a raw copy of the replica's base, or of as much as can be copied while
  /// `keep_going` returns true. Creates nothing without the image or free space. Thread-safe.
  void fill(const disks::wanted_replica& replica, const std::string& path,
            const std::function<bool()>& keep_going);

 private:
  const store store_;
  std::counting_semaphore<copies_max> free_copies_{copies_max};
};

}  // namespace blixard::images
