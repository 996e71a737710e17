// The leader's controller for periodic housekeeping: it purges VMs from the trash, schedules the
// verification of disk replicas, and starts the VMs after a planned power-off.
//
// A VM is purged when its retention time is over. A scheduled verification starts only if no other
// one is running on any node that it reads from, to limit its impact on guests.
//
// The states that rollbacks have kept expire like the trash (state/rules/data/rollback.hpp).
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
#include <memory>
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
class Image;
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
  /// A VM in the trash, or an image.
  struct retained {
    std::string key;
    std::uint64_t index = 0;  // of the entry that started its retention
    std::int64_t since_ms = 0;
    std::int64_t until_ms = 0;  // 0: it never expires
  };
  struct retention_timers {
    struct timer {
      std::uint64_t index = 0;
      std::uint64_t due_ns = 0;
      // For an entry that may be old: when to shorten the timer according to the wall clock.
      std::optional<std::uint64_t> read_clock_ns;
    };
    /// `batch` has the objects that follow `last_key`.
    void update(const std::vector<retained>& batch, std::uint64_t last_old_index,
                expiry_controller::moment at);

    std::string last_key;  // the next scan step continues after it
    std::map<std::string, timer> timers;
    std::vector<std::string> expired;  // the keys that the last scan step found to be due
  };
  void expire_kept_states(const state::machine& m, std::vector<pb::Command>& out);
  void power_on(const state::machine& m, std::uint64_t now_ns, std::vector<pb::Command>& out);
  void verify_replicas(const state::machine& m, std::int64_t unix_ms,
                       std::vector<pb::Command>& out);
  [[nodiscard]] bool may_begin_verifying(const pb::Disk& disk, const pb::Verifying& running,
                                         bool is_due, std::int64_t unix_ms);

  std::uint64_t next_ns_ = 0;
  std::optional<std::uint64_t> power_on_ns_;  // when to stop waiting for the remaining hosts
  std::uint64_t next_timers_ns_ = 0;
  retention_timers trash_;
  retention_timers kept_states_;
  std::vector<std::shared_ptr<const pb::Image>> images_;  // those of the last scan step
  vm_id last_vm_;
  std::string last_disk_;                            // set while a pass is at the detached disks
  std::uint64_t pass_ = 0;                           // number of completed passes over all VMs
  std::unordered_map<node_id, std::uint64_t> busy_;  // last pass in which each node was verifying
};

}  // namespace blixard::consensus
