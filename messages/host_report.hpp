// What a node tells the leader about its host with each renewal of its lease. It does not go
// through the log, because a node whose drive hangs cannot follow the log.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "messages/paths.hpp"

namespace blixard {

/// The speed of the drive under a node's data directory (runtime/consensus/member/drive_meter.hpp).
struct drive_status {
  /// Above this, the three syncs of an election no longer fit safely into a lease.
  static constexpr std::uint32_t slow_ms = 1'000;
  static constexpr std::uint32_t stalled_ms = 10'000;
  static constexpr std::uint32_t hung_ms = 60'000;

  std::uint32_t sync_ms = 0;    // how long its recent syncs took; 0 unless that is slow
  std::uint32_t silent_ms = 0;  // since it last completed a sync; 0 unless that is a stall

  /// The node is listed as a problem, and lets faster nodes decide an election.
  [[nodiscard]] bool is_slow() const noexcept { return sync_ms > slow_ms || is_stalled(); }
  /// The node also takes no new VMs, and hands over its leadership.
  [[nodiscard]] bool is_stalled() const noexcept {
    return sync_ms >= stalled_ms || silent_ms >= stalled_ms;
  }
  /// The node's VMs also fail over, if they can.
  [[nodiscard]] bool is_hung() const noexcept { return silent_ms >= hung_ms; }
};

/// The worker of a node that has been stuck the longest.
struct stuck_worker {
  static constexpr std::size_t name_max = 15;  // that of a thread

  std::string name = {};       // empty if none is stuck
  std::uint32_t seconds = 0;   // since its last progress
  bool has_no_thread = false;  // it has work, but the host refuses to start its thread
};

/// A host's wall clock (runtime/consensus/member/leader_clock.hpp).
struct clock_report {
  /// Clocks that are closer than this agree.
  static constexpr std::int64_t tolerance_ms = 60'000;

  std::int64_t unix_ms = 0;      // 0 if the node does not report it
  bool is_synchronised = false;  // by NTP, according to the kernel
};

struct host_report {
  drive_status drive = {};
  path_report paths = {};
  stuck_worker stuck = {};
  /// Set by the leader: it has delayed the drop of a replica for nearly as long as it may.
  bool is_drop_overdue = false;
  clock_report clock = {};
  /// Set by the leader: how far that clock is ahead of the others, if it does not agree with them.
  std::int64_t clock_error_ms = 0;
};

}  // namespace blixard
