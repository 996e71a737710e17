// What the leader and the nodes read of policies (policies.hpp): machine::policies(). For the
// machine's own thread; pointers are good until it applies the next entry.
#pragma once

#include <cstdint>
#include <string_view>
#include <vector>

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/hash.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::state {

class policy_view {
 public:
  explicit policy_view(const machine::tables& t) noexcept : t_(t) {}

  /// What that node is to do; null: nothing.
  [[nodiscard]] const pb::Run* run_on(node_id node) const;
  /// Its node is to stop, and then to say so.
  [[nodiscard]] bool is_cancelled(const pb::Run& run) const;

  /// With its secrets; null: the cluster does not have them.
  [[nodiscard]] const pb::BackupTarget* target(std::string_view url) const;
  [[nodiscard]] std::vector<pb::BackupTarget> targets() const;
  /// Another one whenever those are others.
  [[nodiscard]] hash128 targets_stamp() const noexcept;

  /// For the functions of policies.hpp.
  [[nodiscard]] const machine::tables& tables() const noexcept { return t_; }

 private:
  const machine::tables& t_;
};

/// For metrics. O(policies).
struct backup_census {
  pb::Policy::Counts vms;  // of all policies of backups
  std::uint64_t troubled_policies = 0;
};
[[nodiscard]] backup_census count_backups(const machine::tables& t);

}  // namespace blixard::state
