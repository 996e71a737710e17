// The planner: does what takes a scan of the nodes, so that thousands of them delay nobody but
// those who asked for it. It runs the placements that the cache does not have, places the VMs that
// wait for a node, and looks whether one host may fail (failover_reserve.hpp).
#pragma once

#include "actors/links.hpp"
#include "actors/node_state/failover_reserve.hpp"
#include "metrics/registry.hpp"
#include "runtime/consensus/controllers/proposal_throttle.hpp"

namespace blixard::actors {

class planner final : public planner_actor::base {
 public:
  planner(caf::actor_config& config, const links& to, const shared_info& info);

  behavior_type make_behavior() override;

 private:
  void place(const places_wanted& wanted);
  void survey_soon();

  const links& to_;
  consensus::proposal_throttle pace_;  // of places
  metrics::counter encodes_;
  failover_reserve reserve_;
  bool surveys_soon_ = false;  // a look_atom is on its way
};

}  // namespace blixard::actors
