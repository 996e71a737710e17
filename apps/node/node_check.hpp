// `blixard node --check` tests whether a node would start with the given settings, so that a reload
// does not stop a working node.
//
// The check performs the startup steps and undoes them: it reads the files, writes a test file,
// binds the ports, and presents the certificate to the other members. If the node is currently
// running, its data directory and ports do not count as conflicts.
#pragma once

#include "apps/node/node_disk.hpp"

namespace blixard::apps {

/// Blocks for at most five seconds if other members do not respond.
[[nodiscard]] start_result<void> check_start(const node_config& config);

/// Refuses a new data directory on a network file system, and warns about an existing one.
[[nodiscard]] start_result<void> check_data_is_local(const node_config& config);

}  // namespace blixard::apps
