// The leader's controller for periodic housekeeping: it purges VMs from the trash, schedules the
// verification of disk replicas, and starts the VMs after a planned power-off.
//
// A VM is purged when its retention time is over. A scheduled verification starts only if no other
// one is running on any node that it reads from, to limit its impact on guests.
//
// A wrong wall clock must not empty the trash. Every member therefore times the retention on its
// monotonic clock, in the same way as a TTL (expiry_controller.hpp).
//
// The controller scans round-robin, in batches (see replica_controller.hpp). The state machine
// validates each proposal when it applies it. The controller repeats a proposal until it takes
// effect.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <unordered_map>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/ids.hpp"
#include "runtime/consensus/controllers/expiry_controller.hpp"

namespace blixard::pb {
class Command;
class Disk;
class Verifying;
}  // namespace blixard::pb
namespace blixard::state {
class machine;
}

namespace blixard::consensus {

class housekeeping_controller {
 public:
  static constexpr std::size_t scan_batch_size = 256;  // VMs, and trash entries, per scan step
  static constexpr std::uint64_t scan_interval_ns = 500'000'000;

  /// Updates the timers of the trash. Every member calls this on each tick.
  void update_timers(const state::machine& m, std::uint64_t last_old_index,
                     expiry_controller::moment at);
  /// Returns the encoded commands to propose. Call after update_timers(), and only on the leader.
  [[nodiscard]] std::vector<slice> due(const state::machine& m, std::int64_t unix_ms,
                                       std::uint64_t now_ns);

 private:
  struct trash_timer {
    std::uint64_t due_ns = 0;
    // For a deletion that may be old: when to shorten the timer according to the wall clock.
    std::optional<std::uint64_t> read_clock_ns;
  };
  void power_on(const state::machine& m, std::uint64_t now_ns, std::vector<pb::Command>& out);
  void verify_replicas(const state::machine& m, std::int64_t unix_ms,
                       std::vector<pb::Command>& out);
  [[nodiscard]] bool may_begin_verifying(const pb::Disk& disk, const pb::Verifying& running,
                                         bool is_due, std::int64_t unix_ms);

  std::uint64_t next_ns_ = 0;
  std::optional<std::uint64_t> power_on_ns_;  // when to stop waiting for the remaining hosts
  std::uint64_t next_timers_ns_ = 0;
  std::string last_deleted_;                   // the next scan step continues after this key
  std::map<std::string, trash_timer> timers_;  // by the key in the trash
  std::vector<std::string> expired_;           // the keys that the last scan step found to be due
  vm_id last_vm_;
  std::string last_disk_;                            // set while a pass is at the detached disks
  std::uint64_t pass_ = 0;                           // number of completed passes over all VMs
  std::unordered_map<node_id, std::uint64_t> busy_;  // last pass in which each node was verifying
};

}  // namespace blixard::consensus
