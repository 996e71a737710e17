// After `recover` or `restore`, the state may be too old to identify the newest replica of a VM's
// disks. The replicas then determine it themselves (runtime/disks/replication/README.md).
#pragma once

#include <cstdint>

#include "messages/schema/cluster.pb.h"

namespace blixard {

/// A value of Vm.disks_opener: the former cluster may have written to the disks after this state.
inline constexpr std::uint64_t former_cluster = ~std::uint64_t{0};

/// Returns true if any replica of the VM's disks could be the newest.
[[nodiscard]] inline bool is_newest_replica_unknown(const pb::Vm& vm) noexcept {
  return vm.disks_open() && vm.disks_opener() == former_cluster;
}

}  // namespace blixard
