// Determines which VMs of this node must wait for other VMs before they start (`--after`).
//
// `--after` sets an order, not a requirement. A VM waits only for a VM that is starting up, not for
// one that is running, is stopped, cannot run or does not exist. A VM with a health check is up
// once it has passed the check. The node's supervisor receives the awaited name with the VM
// (pb::Vm.waits_for) and delays every start, whether after a failure, a boot or a crash. It waits
// at most five minutes (runtime/vm/host/lifecycle.hpp).
//
// After a power failure, the state still shows all VMs as running. A node that has just registered
// therefore distrusts that status until the VM's node reports another, or until the VM's node would
// have been declared down. VMs that kept running are not affected. The other hosts may also come up
// minutes later, so for five minutes it waits for a VM that has lost its node, too.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "messages/ids.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::consensus {

class start_order {
 public:
  using vm_ptr = std::shared_ptr<const pb::Vm>;
  static constexpr std::uint64_t ticks_per_second = 4;  // tick rate of the node-state actor

  explicit start_order(node_id self) noexcept : self_(self) {}

  /// Call when the node has registered or its state was replaced. Returns all its VMs, highest
  /// priority first.
  [[nodiscard]] std::vector<vm_ptr> begin(const state::machine& m);
  /// Handles the VMs in `changed`, and appends the local VMs whose awaited VM changed as a result.
  void on_state_changed(const state::machine& m, std::vector<vm_id>& changed);
  /// Returns true if on_state_changed() must be called even though no VM has changed.
  [[nodiscard]] bool tick() noexcept;
  /// Returns the VM with `waits_for` filled in, for the supervisor.
  [[nodiscard]] vm_ptr with_waits_for(vm_ptr vm) const;

 private:
  struct waiter {
    std::string waits_for;
    bool distrusts_running =
        false;  // at begin(), the VM was on this node and past the scheduled phase
  };

  /// What only a VM's node or a failover can change: its node, process id and phase.
  using run = std::tuple<std::uint64_t, std::int64_t, int>;

  [[nodiscard]] static run run_of(const pb::Vm& vm);
  [[nodiscard]] std::string awaited_by(const state::machine& m, const pb::Vm& vm,
                                       bool distrusts_running) const;
  void refresh(const state::machine& m, std::vector<vm_id>& changed);

  const node_id self_;
  std::map<vm_id, waiter> waiters_;                        // local VMs that have `after`
  std::set<std::pair<std::string, std::string>> awaited_;  // tenant and name of each awaited VM
  std::uint64_t distrust_ticks_ = 0;  // remaining ticks in which "running" is distrusted
  std::uint64_t power_on_ticks_ = 0;  // remaining ticks in which other hosts may still come up
  std::map<vm_id, run> first_seen_;   // of the awaited VMs, while "running" is distrusted
  std::set<vm_id> updated_;           // those whose run has changed since
  bool needs_refresh_ = false;        // some `waits_for` values may be out of date
};

}  // namespace blixard::consensus
