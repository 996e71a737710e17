// Derives the Raft core's configuration from the node's settings.
#pragma once

#include <cstdint>

#include "apps/node/node_disk.hpp"
#include "runtime/base/config/config.hpp"
#include "runtime/consensus/raft/types.hpp"

namespace blixard::apps {

/// Returns the seed for all random choices: the configured seed plus the node id, or else a random
/// seed from the kernel.
[[nodiscard]] std::uint64_t seed_of(const node_config& config);
[[nodiscard]] raft::config core_config(const node_config& c, const node_disk& disk);

}  // namespace blixard::apps
