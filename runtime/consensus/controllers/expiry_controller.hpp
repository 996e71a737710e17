// When the time of a VM is up (`--ttl`), the leader asks for its deletion.
//
// The state has that moment by the clock of the node that took the command. Another node's clock
// may differ, or be set, and a VM must not go early for that. So every member counts the time by
// itself, on its monotonic clock, from when it applies the command, and a new leader goes on with
// its own count. Only a member that finds the VM there, at its start or in a snapshot, goes by the
// calendar, and not before a host that has just booted has had time to set its clock.
//
// A member that applies the command late counts late: a VM may go late, by as much as its leader
// was behind.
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
  static constexpr std::size_t per_look = 4096;  // VMs that are looked through
  static constexpr std::size_t at_once = 256;    // that are asked for in one tick
  static constexpr std::uint64_t again_ns = 1'000'000'000;
  /// What a member applies within this time of first hearing of a leader may be old.
  static constexpr std::uint64_t catches_up_ns = 2'000'000'000;
  /// For so long after it has found a VM, a member does not trust its calendar.
  static constexpr std::uint64_t sets_clock_ns = 120'000'000'000;

  struct moment {
    std::int64_t unix_ms = 0;
    std::uint64_t now_ns = 0;
  };

  void changed(vm_id vm) { changed_.insert(vm); }
  /// By a snapshot. What is counted goes on.
  void state_replaced();
  /// With each tick of every member.
  void follow(const state::machine& m, bool has_leader, moment at);
  /// Encoded commands. After follow(), while this node leads.
  [[nodiscard]] std::vector<slice> due(const state::machine& m, moment at);

 private:
  struct count {
    std::uint64_t since_index = 0;  // pb::Lifetime's
    std::uint64_t due_ns = 0;       // when it is looked at next
    std::uint64_t sure_ns = 0;      // then its whole time has passed since it was first seen
  };
  void look_at(vm_id id, const pb::Vm* vm, moment at);
  void forget(vm_id id);
  void remember(vm_id id, count c);

  std::map<vm_id, count> counts_;
  std::set<std::pair<std::uint64_t, vm_id>> by_due_;
  std::set<vm_id> changed_;                     // since the last tick
  std::optional<vm_id> looked_until_{vm_id{}};  // nothing: all VMs have been looked at
  std::optional<std::uint64_t> current_ns_;     // from then on this member keeps up with the log
  std::uint64_t old_until_ = UINT64_MAX;        // entries behind this index are news
};

}  // namespace blixard::consensus
