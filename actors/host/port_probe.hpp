// Whether a VM of this node listens where somebody wants to connect, for `vm explain --reach`: a
// connection takes up to a second, so it is tried on a thread of its own. Ends with that.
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
  /// At a time, of a node.
  static constexpr int most = 16;

  struct target {
    ipv4 address = 0;
    std::uint16_t port = 0;
  };
  /// `answer`: what the state says, to which a line is added. `busy` was counted up for this one.
  port_probe(caf::actor_config& config, const links& to, const network::host_network& by,
             origin from, pb::Answer answer, target at, std::shared_ptr<std::atomic<int>> busy);

  caf::behavior make_behavior() override;

 private:
  const links& to_;
  const network::host_network& by_;
  const origin from_;
  pb::Answer answer_;
  const target at_;
  const std::shared_ptr<std::atomic<int>> busy_;
};

}  // namespace blixard::actors
