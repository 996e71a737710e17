// The entry point of `blixard node`, the process that runs on each host.
#pragma once

#include "runtime/base/config/config.hpp"

namespace blixard::apps {

/// Runs a node until it is stopped, and returns the exit code (runtime/base/README.md). Must be
/// called on the main thread before any other thread exists, because it blocks the signals that it
/// waits for.
int run_node(const node_config& config);

}  // namespace blixard::apps
