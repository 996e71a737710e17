// Helpers for VMs in the trash (pb::DeletedVm) and their files.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string_view>

#include "messages/schema/cluster.pb.h"

namespace blixard {

/// Returns the time from which the VM's files may be deleted (proposer's clock), or 0 if they never
/// expire.
[[nodiscard]] inline std::int64_t kept_until_ms(const pb::DeletedVm& deleted) noexcept {
  const auto& how = deleted.vm().trashing();
  return how.held() ? 0 : deleted.deleted_ms() + std::int64_t{how.seconds()} * 1000;
}

/// Returns the space that the node's trash takes in a pool. Files that the node has yet to measure
/// count with their expected size.
[[nodiscard]] inline std::uint64_t trash_bytes_in(const pb::Node& node, std::string_view pool) {
  std::uint64_t out = 0;
  for (const auto& files : node.trash()) {
    const auto pooled = std::min(files.bytes(), files.pooled_bytes());
    if (pool.empty()) out += files.bytes() - pooled;
    if (files.pool() != pool || files.seen() == pb::TrashedFiles::MISSING) continue;
    out += files.bytes() == 0 ? files.expected_bytes() : pool.empty() ? 0 : pooled;
  }
  return out;
}

/// Returns the disk space that the node's trash uses, as last reported by the node.
[[nodiscard]] inline std::uint64_t trash_bytes_of(const pb::Node& node) noexcept {
  std::uint64_t out = 0;
  for (const auto& files : node.trash()) out += files.bytes();
  return out;
}

}  // namespace blixard
