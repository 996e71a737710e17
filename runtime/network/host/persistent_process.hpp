// A helper process that outlives the node process. A later incarnation of the node identifies it by
// pid and start time.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

namespace blixard::network {

struct persistent_process {
  pid_t pid = 0;  // 0 means no process
  std::uint64_t start = 0;

  /// Forks a child in a new session, which calls `first` in `directory` and then executes `argv`.
  /// The child is passed only the descriptor `ready`. Returns when a byte is written to `ready`;
  /// the result has pid 0 if that does not happen. If this process has threads, `first` must be
  /// async-signal-safe.
  [[nodiscard]] static persistent_process begin(const std::vector<std::string>& argv,
                                                const std::string& directory,
                                                const std::function<bool(int ready)>& first);
  /// Returns the process that is recorded in `file`, or pid 0 if it has exited.
  [[nodiscard]] static persistent_process find(const std::string& file);
  void keep(const std::string& file) const;  // records the process in `file`, for find()

  [[nodiscard]] bool is_running() const;
  /// Kills the process and waits until it has exited and released its resources.
  void end() const;
};

}  // namespace blixard::network
