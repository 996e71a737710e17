// An adaptive limit on the data in flight to one follower. It estimates the bandwidth-delay product
// from acknowledgements (based on Cardwell et al., "BBR: Congestion-Based Congestion Control",
// 2016).
//
// Two values describe a path with a disk at its end: the highest recent delivery rate, and the
// shortest recent acknowledgement delay (one network round trip plus one sync). Their product fills
// the pipe. The window is twice that product, because with group commit an entry waits first for
// the running sync and then for its own. A small margin on top detects a path that has become
// faster: the window grows as long as sending more increases the delivery rate. Anything beyond the
// window would only queue at the follower, where it costs memory and a message each. At the leader
// it waits just as long, but joins a larger append.
//
//   sent           |--a--|--b--|--c--|            a was sent at 0 delivered, acknowledged at 3:
//   acknowledged            |--a--|--b--|--c--|   delay = the time between, rate = 3 / delay
//
// A rate sample is valid for ten round trips, and a delay sample for ten seconds. If no shorter
// delay is seen in that time, the window shrinks to its floor for one round trip. That drains the
// queue caused by the window itself, so that it is not mistaken for path delay. Rate samples are
// ignored while the sender does not fill the window.
//
// The class is pure: the caller passes in the time. Without timestamps, the window stays at the
// fixed limits.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>

namespace blixard::raft {

class flight_window {
 public:
  struct amount {
    std::uint64_t messages = 0;
    std::uint64_t bytes = 0;
  };
  /// The initial and minimum window, unless the limits are lower. Also the margin that is added to
  /// twice the bandwidth-delay product.
  static constexpr amount floor{4, 64 << 10};
  static constexpr std::uint64_t rounds_kept = 10;
  static constexpr std::uint64_t delay_kept_us = 10'000'000;

  /// The state that is recorded for a message while it is in flight.
  struct mark {
    std::uint64_t sent_us = 0;  // 0 if there is no clock
    amount delivered;           // total delivered when the message was sent
    std::uint64_t number = 0;   // sequence number of the message
  };

  /// A 0 in `limits` means unlimited; that dimension then does not adapt either.
  explicit flight_window(amount limits) noexcept : limits_(limits), allowed_(limits) {}

  /// Returns how much may be in flight; 0 means unlimited.
  [[nodiscard]] amount allowed() const noexcept { return allowed_; }
  /// Returns true if nothing more may be sent with `in_flight` outstanding. One message may
  /// overshoot the byte limit.
  [[nodiscard]] bool is_full(amount in_flight) const noexcept {
    return (allowed_.messages != 0 && in_flight.messages >= allowed_.messages) ||
           (allowed_.bytes != 0 && in_flight.bytes >= allowed_.bytes);
  }
  /// Records that a message is sent. `in_flight` includes that message. `now_us` is 0 if there is
  /// no clock.
  [[nodiscard]] mark sent(amount in_flight, std::uint64_t now_us) noexcept;
  /// Records a response that acknowledges `arrived`. `newest` is the mark of the last acknowledged
  /// message.
  void acknowledged(amount arrived, const mark& newest, std::uint64_t now_us) noexcept;
  /// Returns the shortest recent acknowledgement delay, or 0 if none has been measured.
  [[nodiscard]] std::uint64_t shortest_us() const noexcept { return shortest_us_; }

 private:
  // The maximum of the samples from the last `rounds_kept` rounds.
  class recent_max {
   public:
    void add(std::uint64_t value, std::uint64_t round) noexcept;
    void renew(std::uint64_t round) noexcept;
    [[nodiscard]] std::uint64_t get() const noexcept { return *std::ranges::max_element(best_); }

   private:
    std::array<std::uint64_t, rounds_kept> best_{};
    std::uint64_t round_ = 0;
  };

  [[nodiscard]] amount lowest() const noexcept {
    return {std::min(floor.messages, limits_.messages), std::min(floor.bytes, limits_.bytes)};
  }
  /// Records a delay sample. Returns true if the window shrinks to its floor or reopens as a
  /// result.
  bool learn_delay(std::uint64_t delay_us, std::uint64_t now_us) noexcept;
  void learn_rate(const mark& newest, std::uint64_t now_us) noexcept;
  void update_allowed() noexcept;

  amount limits_;
  amount allowed_;
  amount delivered_;
  recent_max messages_rate_;
  recent_max bytes_rate_;
  std::uint64_t sent_ = 0;     // number of messages sent with a timestamp
  std::uint64_t full_at_ = 0;  // number of the message that last filled the window
  std::uint64_t round_ = 0;
  std::uint64_t round_ends_at_ = 0;  // the round ends when this many messages are delivered
  std::uint64_t shortest_us_ = 0;
  std::uint64_t shortest_at_us_ = 0;
  std::uint64_t closed_since_us_ = 0;  // when the window shrank to remeasure the delay; 0 if open
  std::uint64_t measured_us_ = 0;      // shortest delay since the window shrank; 0 if none
};

}  // namespace blixard::raft
