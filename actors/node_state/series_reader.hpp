// A short-lived actor that answers a query for this node's metrics. Reading all series takes up to
// a few milliseconds, so it does not run on the I/O loop.
#pragma once

#include <caf/event_based_actor.hpp>
#include <string>

#include "actors/links.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::actors {

class series_reader final : public caf::event_based_actor {
 public:
  series_reader(caf::actor_config& config, const links& to, const metrics::registry& all,
                origin from, pb::Answer head, std::string filter);

  caf::behavior make_behavior() override;

 private:
  const links& to_;
  const metrics::registry& all_;
  const origin from_;
  pb::Answer answer_;
  const std::string filter_;
};

}  // namespace blixard::actors
