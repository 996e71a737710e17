// A process that outlives the daemon, and that a later life of the node knows by pid and start
// time.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

namespace blixard::network {

struct persistent_process {
  pid_t pid = 0;  // 0: there is none
  std::uint64_t start = 0;

  /// It has `ready` and nothing else of this process, runs `first` in `folder`, then the program.
  /// Returns once something was written to `ready`; none: it did not come to that. Where there are
  /// threads, `first` may do only what is safe behind a fork.
  [[nodiscard]] static persistent_process begin(const std::vector<std::string>& argv,
                                                const std::string& directory,
                                                const std::function<bool(int ready)>& first);
  /// What was written to that file; none: there is no such process any more.
  [[nodiscard]] static persistent_process find(const std::string& file);
  void keep(const std::string& file) const;

  [[nodiscard]] bool lives() const;
  /// Returns when it has ended, and what it had of the host is free.
  void end() const;
};

}  // namespace blixard::network
