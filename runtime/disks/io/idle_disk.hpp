// The files and connections behind a task on an idle disk (replication/idle_work.hpp).
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <string>
#include <tl/expected.hpp>

#include "runtime/disks/io/link.hpp"
#include "runtime/disks/replication/detached.hpp"

namespace blixard::disks {

struct idle_disk {
  const writer_info& who;  // lists only this disk
  std::string directory;   // the caller holds its lock for reading
  int fd = -1;
  const std::atomic<bool>& cancelled;
  const std::atomic<std::uint64_t>& bandwidth;  // for a copy, in bytes per second; 0: no limit
  std::function<void(const replication::idle_progress&)> progress;
};

/// Copies or verifies the disk, and reports the result as progress.
[[nodiscard]] tl::expected<void, error> run_idle_task(const idle_disk& disk,
                                                      const replication::idle_task& task);

}  // namespace blixard::disks
