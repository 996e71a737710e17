// The leader's controller for periodic housekeeping: it purges VMs from the trash, schedules the
// verification of disk replicas, and starts the VMs after a planned power-off.
//
// A VM is purged when its retention time is over. A scheduled verification starts only if no other
// one is running on any node that it reads from, to limit its impact on guests.
//
// The states that rollbacks have kept expire like the trash (state/rules/data/rollback.hpp).
//
// The state moves these deadlines when the time jumps (state/rules/cluster/clock.hpp). It does not
// below level 6, so nothing expires until an update is complete.
//
// The controller scans round-robin, in batches (see replica_controller.hpp). The state machine
// validates each proposal when it applies it. The controller repeats a proposal until it takes
// effect.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <unordered_map>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/ids.hpp"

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

  /// Returns the encoded commands to propose. Call only on the leader.
  [[nodiscard]] std::vector<slice> due(const state::machine& m, std::int64_t unix_ms,
                                       std::uint64_t now_ns);

 private:
  void expire_trash(const state::machine& m, std::int64_t unix_ms, std::vector<pb::Command>& out);
  void expire_kept_states(const state::machine& m, std::int64_t unix_ms,
                          std::vector<pb::Command>& out);
  void power_on(const state::machine& m, std::uint64_t now_ns, std::vector<pb::Command>& out);
  void verify_replicas(const state::machine& m, std::int64_t unix_ms,
                       std::vector<pb::Command>& out);
  [[nodiscard]] bool may_begin_verifying(const pb::Disk& disk, const pb::Verifying& running,
                                         bool is_due, std::int64_t unix_ms);

  std::uint64_t next_ns_ = 0;
  std::optional<std::uint64_t> power_on_ns_;  // when to stop waiting for the remaining hosts
  std::string last_deleted_;
  std::string last_image_;
  vm_id last_vm_;
  std::string last_disk_;                            // set while a pass is at the detached disks
  std::uint64_t pass_ = 0;                           // number of completed passes over all VMs
  std::unordered_map<node_id, std::uint64_t> busy_;  // last pass in which each node was verifying
};

}  // namespace blixard::consensus
