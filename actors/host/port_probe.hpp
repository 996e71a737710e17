// A short-lived actor for `vm explain --reach` that tests whether a VM on this node listens on a
// port. Connecting can take up to a second, so the actor runs on its own thread.
#pragma once

#include <atomic>
#include <caf/event_based_actor.hpp>
#include <memory>

#include "actors/links.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/ipv4.hpp"

namespace blixard::network {
class host_network;
}

namespace blixard::actors {

class port_probe final : public caf::event_based_actor {
 public:
  /// The maximum number of concurrent probes per node.
  static constexpr int concurrent_max = 16;

  struct target {
    ipv4 address = 0;
    std::uint16_t port = 0;
  };
  /// `answer` is the answer computed from the state; the probe appends one line to it. The caller
  /// has incremented `busy`, and the probe decrements it.
  port_probe(caf::actor_config& config, const links& to, const network::host_network& host_network,
             origin from, pb::Answer answer, target destination,
             std::shared_ptr<std::atomic<int>> busy);

  caf::behavior make_behavior() override;

 private:
  const links& to_;
  const network::host_network& network_;
  const origin from_;
  pb::Answer answer_;
  const target destination_;
  const std::shared_ptr<std::atomic<int>> busy_;
};

}  // namespace blixard::actors
