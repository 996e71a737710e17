// Builds the record with which a node registers in the cluster.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "apps/node/node_network.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/config/config.hpp"
#include "runtime/base/os/atomic_value.hpp"
#include "runtime/base/os/worker.hpp"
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

/// Returns the settings that `node show` does not, written as flags.
[[nodiscard]] std::string settings_text(const node_config& config);

/// Repeats a failed test of KVM with growing pauses, because a busy host can fail it. Once it
/// passes, stores the node's new description in `update`.
class kvm_watch {
 public:
  kvm_watch(std::shared_ptr<const pb::Node> self, atomic_value<pb::Node>& update);

 private:
  worker worker_{"blixard-kvm"};
};

}  // namespace blixard::apps
