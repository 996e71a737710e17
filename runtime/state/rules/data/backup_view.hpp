// The backup status of each VM, for /metrics/vms. A backup_view is an immutable copy that any
// thread may read. Only the leader exports it, so that each VM appears exactly once, even if its
// node is down.
#pragma once

#include <string>

#include "runtime/state/rules/data/policy_view.hpp"
#include "runtime/state/tables/table_list.hpp"

namespace blixard::state {

struct backup_view {
  policy_table::copy policies;
  coverage_table::copy covers;

  /// Takes the copy in constant time.
  [[nodiscard]] static backup_view of(const policy_view& now);
  /// Returns the metrics in Prometheus text format, or an empty string if no policy backs up a VM.
  [[nodiscard]] std::string exposition() const;

  friend bool operator==(const backup_view&, const backup_view&) = default;
};

/// Returns the "# HELP" lines of all metrics that exposition() can have.
[[nodiscard]] std::string backup_metrics_help();

}  // namespace blixard::state
