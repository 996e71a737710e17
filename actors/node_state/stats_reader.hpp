// A short-lived actor that answers a statistics query from this node's recorder. That takes the
// recorder's lock, and milliseconds with thousands of VMs, so it does not run on the I/O loop.
#pragma once

#include <caf/event_based_actor.hpp>
#include <functional>

#include "actors/links.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::actors {

class stats_reader final : public caf::event_based_actor {
 public:
  using answer_fn = std::function<pb::Answer()>;

  stats_reader(caf::actor_config& config, const links& to, origin from, answer_fn answer);

  caf::behavior make_behavior() override;

 private:
  const links& to_;
  const origin from_;
  const answer_fn answer_;
};

}  // namespace blixard::actors
