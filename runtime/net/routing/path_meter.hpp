// Judges one path to a peer by what happens to the TCP connections on it. Pure.
//
// TCP needs both directions, so a path that is cut in one of them is unreachable from both ends.
// Loss is counted in the direction of sending.
#pragma once

#include <algorithm>
#include <array>
#include <cmath>
#include <cstdint>
#include <utility>

#include "messages/paths.hpp"

namespace blixard::routing {

class path_meter {
 public:
  static constexpr std::uint64_t second_ns = 1'000'000'000;
  /// Three interruptions within this time are flapping.
  static constexpr std::uint64_t flapping_ns = 600 * second_ns;

  void set_connected(bool is_connected) noexcept { is_connected_ = is_connected; }
  /// Reports that nothing has passed for a second or more.
  void interrupted(std::uint64_t now_ns) noexcept {
    if (now_ns + flapping_ns < counts_until_ns_[0] + second_ns) return;  // the same one
    counts_until_ns_ = {now_ns + flapping_ns, counts_until_ns_[0], counts_until_ns_[1]};
  }
  /// Reports the packets since a connection's previous ping. About the last 30 s count, or the last
  /// 200 packets if those are fewer. One burst of losses is no verdict.
  void count(std::uint32_t sent, std::uint32_t lost, std::uint64_t now_ns) noexcept {
    const auto seconds =
        static_cast<double>(now_ns - std::exchange(counted_ns_, now_ns)) / second_ns;
    const double decay = std::exp(-seconds / 30);
    const double kept = std::min(decay, 200 / (sent_ + 1));
    sent_ = sent_ * kept + sent;
    lost_ = lost_ * kept + std::min(lost, sent);
    bursts_ = bursts_ * decay + (lost != 0 ? 1 : 0);
    const bool is_regular = bursts_ >= (by_loss_ == path_verdict::sound ? 3 : 1);
    const auto exceeds = [&](std::uint32_t permille, path_verdict v) {
      return is_regular && loss_permille() >= (by_loss_ >= v ? permille / 3 : permille);
    };
    by_loss_ = exceeds(150, path_verdict::failing) ? path_verdict::failing
               : exceeds(20, path_verdict::lossy)  ? path_verdict::lossy
                                                   : path_verdict::sound;
  }
  /// Reports a full-size ping. A failed one counts only if small ones were answered meanwhile.
  void probed(bool has_passed) noexcept { failed_probes_ = has_passed ? 0 : failed_probes_ + 1; }

  [[nodiscard]] bool has_failed_probe() const noexcept { return failed_probes_ != 0; }
  [[nodiscard]] std::uint32_t loss_permille() const noexcept {
    return static_cast<std::uint32_t>(1000 * lost_ / std::max(sent_, 1.0));
  }
  [[nodiscard]] path_verdict verdict(std::uint64_t now_ns) const noexcept {
    if (!is_connected_) return path_verdict::unreachable;
    if (by_loss_ == path_verdict::failing) return by_loss_;
    if (failed_probes_ >= 2) return path_verdict::drops_large;
    return now_ns < counts_until_ns_.back() ? path_verdict::flapping : by_loss_;
  }

 private:
  bool is_connected_ = false;
  std::array<std::uint64_t, 3> counts_until_ns_{};  // of the last interruptions, the newest first
  double sent_ = 0;
  double lost_ = 0;
  double bursts_ = 0;
  std::uint64_t counted_ns_ = 0;
  path_verdict by_loss_ = path_verdict::sound;
  std::uint32_t failed_probes_ = 0;
};

/// Chooses the network for disks and migrations. Each change costs a resynchronisation, so it needs
/// a lasting reason.
class network_choice {
 public:
  [[nodiscard]] bool is_second() const noexcept { return is_second_; }
  /// Call about once a second.
  void update(path_verdict first, path_verdict second, std::uint64_t now_ns) noexcept {
    // Flapping is about the past, and each new interruption changes the network by itself.
    const bool is_first_fit = first == path_verdict::sound || first == path_verdict::flapping;
    const bool is_other_better =
        is_second_ ? is_first_fit || first < second : !is_first_fit && second < first;
    const std::uint64_t seconds = (is_second_ ? second : first) >= path_verdict::failing ? 2
                                  : first == path_verdict::sound                         ? 10
                                                                                         : 60;
    if (!is_other_better || settled_ns_ == 0) settled_ns_ = now_ns;
    if (now_ns - settled_ns_ < seconds * path_meter::second_ns) return;
    is_second_ = !is_second_;
    settled_ns_ = now_ns;
  }

 private:
  bool is_second_ = false;
  std::uint64_t settled_ns_ = 0;  // when the choice was last right
};

}  // namespace blixard::routing
