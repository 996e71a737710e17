// Verifies the replicas of one idle disk against the local one, as the relay does for a running VM
// (replication/README.md). Nothing writes to the disk, so one pass is enough.
#pragma once

#include <atomic>
#include <functional>
#include <string>
#include <tl/expected.hpp>

#include "runtime/disks/io/link.hpp"
#include "runtime/disks/replication/detached.hpp"

namespace blixard::disks {

/// What a task on an idle disk works with.
struct idle_disk {
  const writer_info& who;  // lists only this disk
  std::string directory;   // the caller holds its lock for reading
  int fd = -1;
  const std::atomic<bool>& cancelled;
  std::function<void(const replication::idle_progress&)> progress;
};

/// Returns the findings. Replicas that cannot be opened are skipped, unless that leaves none.
[[nodiscard]] tl::expected<replication::proposal, error> verify_idle_disk(
    const idle_disk& disk, const replication::idle_task& task);

}  // namespace blixard::disks
