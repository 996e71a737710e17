// How the backups of each VM stand, for /metrics/vms: a copy of one moment, which any thread may
// read. Only the leader shows it, so that VMs whose nodes are down are named, and each one once.
#pragma once

#include <string>

#include "runtime/state/rules/data/policy_view.hpp"
#include "runtime/state/tables/table_list.hpp"

namespace blixard::state {

struct backup_view {
  policy_table::copy policies;
  coverage_table::copy covers;

  /// O(1).
  [[nodiscard]] static backup_view of(const policy_view& now);
  /// As Prometheus reads it. Empty: no policy backs up a VM.
  [[nodiscard]] std::string exposition() const;

  friend bool operator==(const backup_view&, const backup_view&) = default;
};

}  // namespace blixard::state
