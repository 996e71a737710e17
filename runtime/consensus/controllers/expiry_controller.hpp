// Makes the leader propose the deletion of a VM whose TTL (`--ttl`) has expired.
//
// The state records the expiry time by the clock of the node that accepted the command. Another
// node's clock may differ or be changed, and that must not delete a VM early. So every member runs
// its own timer on its monotonic clock, starting when it applies the command, and a new leader
// continues with its own timer. A member uses the wall clock only for VMs that it finds at startup
// or in a snapshot, and reads it only once, after a freshly booted host has had time to set it.
//
// A member that applies the command late starts its timer late. A VM may therefore be deleted late,
// by as much as the leader lagged behind.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/ids.hpp"

namespace blixard::pb {
class Vm;
}
namespace blixard::state {
class machine;
}

namespace blixard::consensus {

class expiry_controller {
 public:
  static constexpr std::size_t scan_batch_size = 4096;    // VMs scanned per tick
  static constexpr std::size_t proposals_per_tick = 256;  // maximum deletions proposed per tick
  static constexpr std::uint64_t retry_ns = 1'000'000'000;
  /// Entries that a member applies within this time of first seeing a leader may be old.
  static constexpr std::uint64_t catch_up_ns = 2'000'000'000;
  /// For this long after finding a VM, a member does not trust its wall clock.
  static constexpr std::uint64_t clock_sync_ns = 120'000'000'000;

  struct moment {
    std::int64_t unix_ms = 0;
    std::uint64_t now_ns = 0;
  };

  void changed(vm_id vm) { changed_.insert(vm); }
  /// Call when a snapshot has replaced the state. Running timers continue.
  void state_replaced();
  /// Updates the timers. Every member calls this on each tick.
  void update_timers(const state::machine& m, bool has_leader, moment at);
  /// Returns the encoded commands to propose. Call after update_timers(), and only on the leader.
  [[nodiscard]] std::vector<slice> due(const state::machine& m, moment at);
  /// Entries after this index were applied when they were proposed. Earlier ones may be old.
  [[nodiscard]] std::uint64_t last_old_index() const noexcept { return last_old_index_; }

 private:
  struct ttl_timer {
    std::uint64_t since_index = 0;  // from pb::Lifetime
    std::uint64_t due_ns = 0;       // time of the next check
    std::uint64_t latest_ns = 0;    // by then, the full TTL has passed since the VM was first seen
  };
  void update_timer(vm_id id, const pb::Vm* vm, moment at);
  void remove_timer(vm_id id);
  void set_timer(vm_id id, ttl_timer c);

  std::map<vm_id, ttl_timer> timers_;
  std::set<std::pair<std::uint64_t, vm_id>> by_due_;
  std::set<vm_id> changed_;                      // VMs changed since the last tick
  std::optional<vm_id> scan_position_{vm_id{}};  // scan position; empty when the scan is done
  std::optional<std::uint64_t> caught_up_ns_;    // when this member counts as caught up
  std::uint64_t last_old_index_ = UINT64_MAX;    // entries after this index are recent
};

}  // namespace blixard::consensus
