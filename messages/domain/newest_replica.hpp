// Which copy of a VM's disks is the newest, where its cluster was made of an older state of another
// one (`recover`, `restore`): the copies themselves show it (runtime/disks/replication/README.md).
#pragma once

#include <cstdint>

#include "messages/schema/cluster.pb.h"

namespace blixard {

/// Vm.disks_opener: the other cluster may have gone on from there.
inline constexpr std::uint64_t former_cluster = ~std::uint64_t{0};

/// Whether any copy of its disks may be the newest.
[[nodiscard]] inline bool is_unsure_of_copies(const pb::Vm& vm) noexcept {
  return vm.disks_open() && vm.disks_opener() == former_cluster;
}

}  // namespace blixard
