// The planner actor runs the work that scans all nodes, so that in a large cluster only the
// requests that need a scan are delayed. It computes placements on cache misses, places pending
// VMs, and checks whether all VMs could still run if any one node failed (failover_reserve.hpp).
#pragma once

#include "actors/links.hpp"
#include "actors/node_state/failover_reserve.hpp"
#include "messages/domain/principal.hpp"
#include "metrics/registry.hpp"
#include "runtime/consensus/controllers/proposal_throttle.hpp"

namespace blixard::actors {

class planner final : public planner_actor::base {
 public:
  planner(caf::actor_config& config, const links& to, const shared_info& info);

  behavior_type make_behavior() override;

 private:
  void place(const placement_request& wanted);
  void schedule_survey_slice();

  const links& to_;
  const principal itself_;
  consensus::proposal_throttle throttle_;  // limits placement proposals
  metrics::counter encodes_;
  failover_reserve reserve_;
  bool is_slice_scheduled_ = false;  // a poll_atom is in the mailbox
};

}  // namespace blixard::actors
