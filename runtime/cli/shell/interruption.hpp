// Catches Ctrl-C, SIGTERM and SIGHUP in a client. The first signal is only reported, so that the
// command can clean up locally and on the nodes. If the same signal arrives again, it terminates
// the process immediately.
#pragma once

#include "messages/unique_fd.hpp"

namespace blixard::shell {

class interruption {
 public:
  /// Only one instance may exist at a time. Signals that the process ignores, as under nohup, stay
  /// ignored.
  interruption();
  ~interruption();
  interruption(const interruption&) = delete;
  interruption& operator=(const interruption&) = delete;

  /// Becomes readable when a signal has arrived; do not read from it. For driver_hooks::stop_fd.
  [[nodiscard]] int fd() const noexcept { return event_.get(); }
  /// Terminates the process with the caught signal. Returns if no signal has arrived.
  void reraise() const;

 private:
  unique_fd event_;
};

}  // namespace blixard::shell
