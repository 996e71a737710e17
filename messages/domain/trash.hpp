// Helpers for VMs in the trash (pb::DeletedVm) and their files.
#pragma once

#include <algorithm>
#include <cstdint>

#include "messages/schema/cluster.pb.h"

namespace blixard {

/// Returns the time from which the VM's files may be deleted (proposer's clock), or 0 if they never
/// expire.
[[nodiscard]] inline std::int64_t kept_until_ms(const pb::DeletedVm& deleted) noexcept {
  const auto& how = deleted.vm().trashing();
  return how.held() ? 0 : deleted.deleted_ms() + std::int64_t{how.seconds()} * 1000;
}

/// Returns the space that the files use in the node's data directory.
[[nodiscard]] inline std::uint64_t unpooled_bytes_of(const pb::TrashedFiles& files) noexcept {
  return files.bytes() - std::min(files.bytes(), files.pooled_bytes());
}

/// Returns the files that the node evicts first when the pool "default" is overcommitted, or null
/// if evicting would free nothing there.
[[nodiscard]] inline const pb::TrashedFiles* first_to_evict(const pb::Node& node) noexcept {
  const auto it = std::ranges::find_if(node.trash(), [](const auto& files) {
    return !files.held() && unpooled_bytes_of(files) != 0;
  });
  return it == node.trash().end() ? nullptr : &*it;
}

/// Returns the disk space that the node's trash uses, as last reported by the node.
[[nodiscard]] inline std::uint64_t trash_bytes_of(const pb::Node& node) noexcept {
  std::uint64_t out = 0;
  for (const auto& files : node.trash()) out += files.bytes();
  return out;
}

}  // namespace blixard
