// `blixard node --check`: whether a node would start with these settings, so that a reload does not
// end one that works.
//
// What a start would do is done, and undone: files are read, one is written, ports are taken, the
// others are shown the certificate. What this very node holds while it runs is its own: its data
// directory, and the ports on which it listens.
#pragma once

#include "apps/node/node_disk.hpp"

namespace blixard::apps {

/// Blocks for three seconds at most, where other members do not answer.
[[nodiscard]] start_result<void> check_start(const node_config& config);

}  // namespace blixard::apps
