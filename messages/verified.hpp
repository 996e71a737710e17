// What a VM says about comparisons of the copies of its disks.
#pragma once

#include <algorithm>

#include "messages/cluster.pb.h"
#include "messages/vm_copies.hpp"

namespace blixard {

/// Its relay can compare them, now or as soon as it runs and another copy is in sync.
[[nodiscard]] inline bool can_be_verified(const pb::Vm& vm) noexcept {
  const bool is_wanted = vm.desired() == pb::DESIRED_RUNNING || vm.desired() == pb::DESIRED_PAUSED;
  return is_wanted && can_be_copied(vm) && vm.disks(0).copies_size() > 1;
}

[[nodiscard]] inline bool is_flawed(const pb::Verified::Copy& copy) noexcept {
  return copy.differing() != 0 || copy.unreadable() != 0;
}

/// It has found something that is still so.
[[nodiscard]] inline bool needs_attention(const pb::Verified& found) noexcept {
  return found.unreadable() != 0 || std::ranges::any_of(found.copies(), [](const auto& c) {
           return is_flawed(c) && !c.repaired();
         });
}

}  // namespace blixard
