// Watches the node's lease (lease.hpp) and determines what the guard must do with its VM:
//
//   time left   more than halt_before_ns    less          none
//   step        runs                  ──►   halts   ──►   freezes  ──► with a new lease: runs
//
// The guest is paused (halted) before QEMU is frozen, because QMP stop also stops the guest's
// clocks and freezing does not. The step is `over` if the node will never get a lease for this VM
// again.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "messages/unique_fd.hpp"
#include "runtime/guard/shared/lease.hpp"

namespace blixard::vm {

/// A timer on the lease's clock, which advances while the host is suspended.
class lease_timer {
 public:
  lease_timer();
  /// fd() is readable from that time until the next call.
  void wake_at(std::uint64_t boottime_ns) const;
  /// Returns -1 if the timer could not be created.
  [[nodiscard]] int fd() const noexcept { return fd_.get(); }

 private:
  unique_fd fd_;
};

class lease_watch {
 public:
  enum class step : std::uint8_t { runs, halts, freezes, over };
  static constexpr std::uint64_t halt_before_ns = 500'000'000;
  static constexpr std::uint64_t poll_interval_ns =
      100'000'000;  // how often to check for a new lease

  /// `path` is the lease page. Without one, the VM always runs (for tests).
  explicit lease_watch(std::optional<std::string> path);

  [[nodiscard]] bool is_valid();
  /// Returns the current step. fd() becomes readable when the step may have changed.
  [[nodiscard]] step check();
  /// Returns -1 if the timer could not be created.
  [[nodiscard]] int fd() const noexcept { return timer_.fd(); }
  /// Returns the page that was read last; null if there is no path.
  [[nodiscard]] const std::shared_ptr<const lease_page>& page() const noexcept { return page_; }

 private:
  [[nodiscard]] std::uint64_t lease_deadline_ns();
  [[nodiscard]] bool is_abandoned() const;

  std::optional<std::string> path_;
  std::shared_ptr<const lease_page> page_;
  bool has_expired_ = false;
  lease_timer timer_;
};

}  // namespace blixard::vm
