// The planner: runs the placements that the cache does not have, so that a scan over thousands of
// nodes delays nobody but those who asked for it.
#pragma once

#include "actors/links.hpp"
#include "metrics/registry.hpp"
#include "runtime/consensus/entry_pace.hpp"

namespace blixard::actors {

class planner final : public planner_actor::base {
 public:
  planner(caf::actor_config& config, const links& to, const shared_facts& facts);

  behavior_type make_behavior() override;

 private:
  void place(const places_wanted& wanted);

  const links& to_;
  consensus::entry_pace pace_;  // of places
  metrics::counter encodes_;
};

}  // namespace blixard::actors
