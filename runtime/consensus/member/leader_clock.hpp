// The leader's part in the cluster's time (runtime/state/rules/cluster/clock.hpp). It stamps the
// entries, compares the wall clocks that the nodes report with their lease requests, and hands over
// the leadership if its own clock is wrong. Elections do not look at clocks.
//
// The right time is that of the first of these that exists:
//
// 1. a majority of the clocks, and at least two, that agree;
// 2. the clocks that NTP has synchronised, if they agree;
// 3. a clock that agrees with the cluster's time, so that leaders do not take turns to set theirs;
// 4. the leader's own clock.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/host_report.hpp"
#include "runtime/consensus/member/member_context.hpp"
#include "runtime/consensus/member/running_clock.hpp"

namespace blixard::consensus {

class leader_clock {
 public:
  explicit leader_clock(member_context& ctx) : ctx_(ctx) {}

  /// Call when this node becomes the leader.
  void lead();
  void add(node_id from, const clock_report& report);
  /// Call about ten times in each renewal interval.
  void tick();

  /// Returns the command with the leader's stamp. Commands about keys need none, and are not
  /// copied.
  [[nodiscard]] std::optional<slice> stamped(const slice& command) const;
  /// It is empty unless this node leads.
  [[nodiscard]] const clock_view& view() const noexcept { return view_; }

 private:
  struct reading {
    std::int64_t at_boot_ms = 0;  // that clock's time when this host booted
    bool is_synchronised = false;
    std::uint64_t reported_ns = 0;
    std::uint64_t agreed_ns = 0;  // when it last agreed with the right time, or was first seen
  };
  struct right_time {
    pb::ClockSet::Basis basis;
    std::int64_t at_boot_ms;
  };

  [[nodiscard]] std::optional<std::int64_t> time_of_majority() const;
  [[nodiscard]] std::optional<right_time> find_right_time() const;
  void hand_over();

  member_context& ctx_;
  clock_view view_;
  std::map<node_id, reading> readings_;
  std::uint64_t next_handover_ns_ = 0;
};

}  // namespace blixard::consensus
