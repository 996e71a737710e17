// Keeps a host's plan up to date, at a cost that does not grow with the cluster. Pure.
//
// A plan has two parts. Its layout (interfaces, chains, ports) depends only on the nearby VMs
// (desired_state.hpp), and is computed again whenever one of them changes. But any VM of the
// cluster also has routes and set elements on this host. Those are added and removed one VM at a
// time, and are carried over into each new layout. All VMs are visited only to fill a new set that
// does not depend on labels, or if the `vm_context` has changed, as it does when a node joins.
#pragma once

#include "runtime/network/plan/plan.hpp"

namespace blixard::network {

class planner {
 public:
  /// Replaces the routes and set elements of one VM. Must be called for every change that
  /// desired_state::advance() reports.
  void update_vm(const pb::Vm* old, const pb::Vm* now);
  /// Computes the layout again.
  void replan(const desired_state& all, const host& here);

  [[nodiscard]] const plan& current() const noexcept { return plan_; }

 private:
  plan layout_;  // as layout_for() has returned it
  plan plan_;
};

}  // namespace blixard::network
