// The configuration of a node's CAF actor system.
#pragma once

#include <algorithm>
#include <caf/actor_system_config.hpp>
#include <thread>

namespace blixard::apps {

/// The CAF settings that performed best (tests/bench/README.md). Work stealing wastes CPU time when
/// idle, one core is left for the I/O loop, and the throughput limit keeps a flooded actor from
/// monopolising its worker.
class system_config : public caf::actor_system_config {
 public:
  system_config() {
    const auto cores = std::max(2U, std::thread::hardware_concurrency());
    set("scheduler.policy", caf::atom("sharing"));
    set("scheduler.max-threads", std::size_t{cores - 1});
    set("scheduler.max-throughput", std::size_t{64});
    set("logger.verbosity", caf::atom("quiet"));
  }
};

}  // namespace blixard::apps
