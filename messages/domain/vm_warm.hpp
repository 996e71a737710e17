// Predicates for warm starts, in which a VM starts from the memory saved in a snapshot
// (runtime/state/rules/vm/warm.hpp).
#pragma once

#include "messages/schema/cluster.pb.h"

namespace blixard {

/// Indexes into pb::Image.memory_files.
inline constexpr int ram_file = 0;
inline constexpr int devices_file = 1;
inline constexpr int memory_file_count = 2;

/// Returns true if the image is a snapshot that includes guest memory and has both memory files.
[[nodiscard]] inline bool has_saved_memory(const pb::Image& image) noexcept {
  return image.has_memory() && image.memory_files_size() == memory_file_count;
}

/// Returns true if the VM's next start should use the memory of a snapshot.
[[nodiscard]] inline bool should_start_warm(const pb::Vm& vm) noexcept {
  return vm.has_warm() && vm.warm().step() == pb::WarmStart::PLANNED;
}

}  // namespace blixard
