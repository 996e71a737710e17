// The sort order of `vm top`. Each node truncates its own list in this order, and the client
// truncates the merged list.
#pragma once

#include <algorithm>
#include <cstddef>

#include "runtime/base/text/names.hpp"
#include "runtime/stats/values.hpp"

namespace blixard::stats {

/// Returns the sort key; higher values come first. An unknown value sorts below 0.
template <class Subject>
[[nodiscard]] double weight_of(const Subject& s, pb::Top::Order order) noexcept {
  using f = pb::Figure;
  const auto both = [&s](kind a, kind b) { return sum_of_known(now_of(s, a), now_of(s, b)); };
  const double weight = order == pb::Top::BY_CPU       ? now_of(s, f::CPU)
                        : order == pb::Top::BY_MEMORY  ? memory_of(s)
                        : order == pb::Top::BY_DISK    ? now_of(s, f::DISK_STORED)
                        : order == pb::Top::BY_FULL    ? now_of(s, f::DISK_FULL)
                        : order == pb::Top::BY_IO      ? both(f::DISK_READ, f::DISK_WRITE)
                        : order == pb::Top::BY_NETWORK ? both(f::NETWORK_IN, f::NETWORK_OUT)
                                                       : unknown;
  return is_known(weight) ? weight : -1;
}

/// Sorts the VMs, breaking ties by tenant and name, and keeps the first `limit`.
inline void keep_top(pb::TopItems& items, pb::Top::Order order, std::size_t limit) {
  auto& vms = *items.mutable_vms();
  std::sort(vms.pointer_begin(), vms.pointer_end(),
            [order](const pb::VmFigures* a, const pb::VmFigures* b) {
              if (const auto x = weight_of(*a, order), y = weight_of(*b, order); x != y)
                return x > y;
              if (a->tenant() != b->tenant()) return a->tenant() < b->tenant();
              return natural_less(a->name(), b->name());
            });
  if (static_cast<std::size_t>(vms.size()) <= limit) return;
  vms.erase(vms.begin() + static_cast<std::ptrdiff_t>(limit), vms.end());
  items.set_truncated(true);
}

}  // namespace blixard::stats
