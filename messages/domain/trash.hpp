// What a VM in the trash (pb::DeletedVm) says of itself.
#pragma once

#include <algorithm>
#include <cstdint>

#include "messages/schema/cluster.pb.h"

namespace blixard {

/// From then on its files may be deleted (proposer's clock); 0: never by themselves.
[[nodiscard]] inline std::int64_t kept_until_ms(const pb::DeletedVm& deleted) noexcept {
  const auto& how = deleted.vm().trashing();
  return how.held() ? 0 : deleted.deleted_ms() + std::int64_t{how.seconds()} * 1000;
}

/// What that node gives up first when it needs room; null: nothing would make any.
[[nodiscard]] inline const pb::TrashedFiles* first_to_go(const pb::Node& node) noexcept {
  const auto it = std::ranges::find_if(
      node.trash(), [](const auto& files) { return !files.held() && files.bytes() != 0; });
  return it == node.trash().end() ? nullptr : &*it;
}

/// What its trash takes, as far as it has said.
[[nodiscard]] inline std::uint64_t trash_bytes_of(const pb::Node& node) noexcept {
  std::uint64_t out = 0;
  for (const auto& files : node.trash()) out += files.bytes();
  return out;
}

}  // namespace blixard
