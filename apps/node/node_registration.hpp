// Builds the record with which a node registers in the cluster.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "apps/node/node_network.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/config/config.hpp"
#include "runtime/vm/host/host.hpp"

namespace blixard::apps {

/// Returns the backends that work on this host, restricted to the configured ones if any are
/// configured.
[[nodiscard]] std::vector<vm::backend_kind> offered_backends(const node_config& config);

/// `advertise` is host:port, and `disk` is the id of this node's data directory, from its lease
/// page.
[[nodiscard]] std::shared_ptr<const pb::Node> describe_node(const node_config& config,
                                                            const std::string& advertise,
                                                            std::uint64_t disk,
                                                            const node_network& network);

}  // namespace blixard::apps
