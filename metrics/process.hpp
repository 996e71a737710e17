// Reads this process's resource usage from the kernel, for the process_* metrics. Called on each
// scrape.
#pragma once

#include <cstdint>

namespace blixard::metrics {

/// Values that cannot be read are 0.
struct process_stats {
  double cpu_seconds = 0;  // user and system
  std::uint64_t resident_bytes = 0;
  std::uint64_t virtual_bytes = 0;
  std::uint64_t open_fds = 0;
  std::uint64_t max_fds = 0;
  std::uint64_t threads = 0;
  double start_time_seconds = 0;  // since the Unix epoch
};

/// Any thread. Makes a few system calls and takes about 20 us.
[[nodiscard]] process_stats read_process_stats();

}  // namespace blixard::metrics
