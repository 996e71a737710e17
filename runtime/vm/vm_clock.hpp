// A per-VM clock in milliseconds. It stops while the VM is frozen because the lease has expired, so
// that an outage does not count towards any deadline of the VM, its QEMU or its guest.
#pragma once

#include <cstdint>
#include <optional>

namespace blixard::vm {

class vm_clock {
 public:
  /// Returns the VM's time. In all functions, `now_ms` is the time of a monotonic clock.
  [[nodiscard]] std::uint64_t at(std::uint64_t now_ms) const noexcept {
    return stopped_ms_.value_or(now_ms) - paused_ms_;
  }
  /// Converts the VM time `t` to monotonic time. Returns nullopt while the clock is stopped.
  [[nodiscard]] std::optional<std::uint64_t> when(std::optional<std::uint64_t> t) const noexcept {
    return stopped_ms_ || !t ? std::nullopt : std::optional{*t + paused_ms_};
  }
  void run(bool runs, std::uint64_t now_ms) noexcept {
    if (runs == !stopped_ms_) return;
    if (runs) {
      paused_ms_ += now_ms - *stopped_ms_;
      stopped_ms_.reset();
    } else {
      stopped_ms_ = now_ms;
    }
  }

 private:
  std::uint64_t paused_ms_ = 0;
  std::optional<std::uint64_t> stopped_ms_;  // monotonic time at which the clock stopped
};

}  // namespace blixard::vm
