// Which VMs of this node wait with their start for others (`--after`).
//
// It is an order, not a condition: a VM waits for one that is on its way up, and for none that
// runs, is stopped, cannot run or is not there. One with a health check is up when it has passed
// that. The node's supervisor hears the name with the VM (pb::Vm.waits_for) and holds back whatever
// start comes: after a failure, a boot or a crash. It waits five minutes at most
// (runtime/vm/host/lifecycle.hpp).
//
// After a power cut the state still says that all VMs run. So a node that has just registered does
// not believe that of a VM until there is news of it, or until its node would have been declared
// down. VMs that have lived on are not touched by any of this.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "messages/ids.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::consensus {

class start_order {
 public:
  using vm_ptr = std::shared_ptr<const pb::Vm>;
  static constexpr std::uint64_t ticks_per_second = 4;  // of node-state

  explicit start_order(node_id self) noexcept : self_(self) {}

  /// The node has registered, or has another state: all its VMs, the highest priority first.
  [[nodiscard]] std::vector<vm_ptr> begin(const state::machine& m);
  /// Those VMs have changed. Adds the VMs of this node that wait for something else because of it.
  void follow(const state::machine& m, std::vector<vm_id>& changed);
  /// True: follow() has news, though nothing has changed.
  [[nodiscard]] bool tick() noexcept;
  /// The VM as the supervisor is to hear of it.
  [[nodiscard]] vm_ptr told(vm_ptr vm) const;

 private:
  struct waiter {
    std::string waits_for;
    bool doubts = false;  // the state had it on this node, past its start, at begin()
  };

  [[nodiscard]] std::string awaited_by(const state::machine& m, const pb::Vm& vm,
                                       bool doubts) const;
  void look_again(const state::machine& m, std::vector<vm_id>& changed);

  const node_id self_;
  std::map<vm_id, waiter> waiters_;                        // VMs of this node with `after`
  std::set<std::pair<std::string, std::string>> awaited_;  // by any of them: tenant, name
  log_index begun_at_;
  std::uint64_t doubt_ticks_ = 0;  // that are left
  std::set<vm_id> heard_of_;       // awaited VMs that have changed while there is doubt
  bool is_behind_ = false;         // `waits_for` of some may be wrong
};

}  // namespace blixard::consensus
