// After `recover` or `restore`, the state may be too old to identify the newest replica of a VM's
// disks. The nodes are then asked what they hold (runtime/state/rules/data/survey.hpp). If the
// replicas were restored from backups, they compare themselves (runtime/disks/replication).
#pragma once

#include <algorithm>
#include <cstdint>

#include "messages/schema/cluster.pb.h"

namespace blixard {

/// A value of Vm.disks_opener: the former cluster may have written to the disks after this state.
inline constexpr std::uint64_t former_cluster = ~std::uint64_t{0};

[[nodiscard]] inline bool is_surveyed(const pb::Vm& vm) noexcept {
  return std::ranges::any_of(vm.disks(), &pb::Disk::has_survey);
}

/// Returns true if the node may hold a file of the disk that has to be kept under another id first.
[[nodiscard]] inline bool may_hold_diverged_file(const pb::Node& node, const pb::Vm& vm) noexcept {
  return node.survey().is_wanted() && std::ranges::any_of(vm.disks(), &pb::Disk::has_origin);
}

/// Returns true if any replica of the VM's disks could be the newest.
[[nodiscard]] inline bool is_newest_replica_unknown(const pb::Vm& vm) noexcept {
  return (vm.disks_open() && vm.disks_opener() == former_cluster) || is_surveyed(vm);
}

}  // namespace blixard
