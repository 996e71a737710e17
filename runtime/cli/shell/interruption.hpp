// Ctrl-C, and what else ends a client from outside (SIGTERM, SIGHUP): the first one is told, so
// that a command puts in order what it has begun, here and on nodes. The next one ends the process
// at once.
#pragma once

#include "messages/unique_fd.hpp"

namespace blixard::shell {

class interruption {
 public:
  /// One at a time in a process. What the process ignores, as under nohup, stays ignored.
  interruption();
  ~interruption();
  interruption(const interruption&) = delete;
  interruption& operator=(const interruption&) = delete;

  /// Readable once one came; never read it. For driver_hooks::stop_fd.
  [[nodiscard]] int fd() const noexcept { return event_.get(); }
  /// Ends the process as the signal would have; returns where none came.
  void pass_on() const;

 private:
  unique_fd event_;
};

}  // namespace blixard::shell
