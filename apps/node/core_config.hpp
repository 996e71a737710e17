// What a node's configuration means for its Raft core.
#pragma once

#include <cstdint>

#include "apps/node/node_disk.hpp"
#include "runtime/base/config/config.hpp"
#include "runtime/consensus/raft/types.hpp"

namespace blixard::apps {

/// Of all random choices: the one that was given, apart for each node, or one from the kernel.
[[nodiscard]] std::uint64_t seed_of(const node_config& config);
[[nodiscard]] raft::config core_config(const node_config& c, const node_disk& disk);

}  // namespace blixard::apps
