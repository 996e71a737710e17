// What a node says of itself when it registers.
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

/// What works on this host, and of that what the configuration names if it names any.
[[nodiscard]] std::vector<vm::backend_kind> offered_backends(const node_config& config);

/// `advertise`: host:port; `disk`: vm::lease_page::disk().
[[nodiscard]] std::shared_ptr<const pb::Node> describe_node(const node_config& config,
                                                            const std::string& advertise,
                                                            std::uint64_t disk,
                                                            const node_network& network);

}  // namespace blixard::apps
