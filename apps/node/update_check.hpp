// Refuses an update that would interrupt VMs. This program can run beside the previous release
// only, and adopts only its guards. apps/package/preinst makes the same tests, because the package
// must refuse before this program is unpacked.
#pragma once

#include "apps/node/node_disk.hpp"

namespace blixard::apps {

/// Fails if a VM in the data directory runs under a guard that is too old.
[[nodiscard]] start_result<void> check_guards(const node_config& config);

/// Fails if the node that runs with these settings, or another member of its cluster, is too old.
/// A node that does not answer passes, since the settings may give it another address.
[[nodiscard]] start_result<void> check_running_cluster(const node_config& config);

}  // namespace blixard::apps
