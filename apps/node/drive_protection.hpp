// Asks the kernel to shield the node from a busy or hung drive.
#pragma once

#include "runtime/net/io/loop.hpp"

namespace blixard::apps {

/// Keeps the node's code in memory, and gives the log's thread the highest I/O priority that needs
/// no privilege. A failure only warns.
void protect_from_slow_drives(net::loop& wal_loop);

}  // namespace blixard::apps
