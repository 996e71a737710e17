// What images and VMs, as the cluster knows them, say about a saved memory
// (runtime/state/rules/vm/warm.hpp).
#pragma once

#include "messages/schema/cluster.pb.h"

namespace blixard {

/// The places in pb::Image.memory_files.
inline constexpr int ram_file = 0;
inline constexpr int devices_file = 1;
inline constexpr int memory_file_count = 2;

/// It is a snapshot with its guest's memory, and has both files of that.
[[nodiscard]] inline bool has_saved_memory(const pb::Image& image) noexcept {
  return image.has_memory() && image.memory_files_size() == memory_file_count;
}

/// Its next start is to be from the memory of a snapshot.
[[nodiscard]] inline bool is_to_start_warm(const pb::Vm& vm) noexcept {
  return vm.has_warm() && vm.warm().step() == pb::WarmStart::PLANNED;
}

}  // namespace blixard
