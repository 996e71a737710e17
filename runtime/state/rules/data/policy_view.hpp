// Read-only access to policies (policies.hpp) for the leader and the nodes; see
// machine::policies(). Use it only on the state machine's thread. Pointers are valid until the next
// entry is applied.
#pragma once

#include <cstdint>
#include <memory>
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

  /// Returns the run that is assigned to the node, or null.
  [[nodiscard]] const pb::Run* run_on(node_id node) const;
  /// Returns true if the run is cancelled. Its node must stop it and then report its end.
  [[nodiscard]] bool is_cancelled(const pb::Run& run) const;

  /// Returns the run's target for its secrets, or null if the cluster does not have them.
  [[nodiscard]] const pb::BackupTarget* target(const pb::Run& run) const;
  /// Omits the secrets that belong to a single policy.
  [[nodiscard]] std::vector<pb::BackupTarget> targets() const;
  /// Returns a hash that changes whenever targets() changes.
  [[nodiscard]] hash128 targets_stamp() const noexcept;

  /// These return what a backup records, so that a VM can be restored in an empty cluster.
  [[nodiscard]] std::vector<pb::Network> networks_of(const pb::Vm& vm) const;
  [[nodiscard]] std::vector<pb::Rule> rules_of(const pb::Vm& vm) const;
  /// Returns the services that select the VM, without the node that holds their address.
  [[nodiscard]] std::vector<pb::Service> services_of(const pb::Vm& vm) const;

  /// Returns the VM or unattached disk that the run is for, or null.
  [[nodiscard]] std::shared_ptr<const pb::Vm> subject(const pb::Run& run) const;
  /// Returns the VM, or else the unattached disk, whose backups are known by this name. Null if
  /// there is none, or if no policy covers the disk.
  [[nodiscard]] std::shared_ptr<const pb::Vm> owner_of_backups(std::string_view tenant,
                                                               std::string_view name) const;
  /// Returns the VMs whose backups may be listed under another name, because they were renamed,
  /// restored or undeleted. Includes those in the trash. Takes O(VMs).
  [[nodiscard]] std::vector<std::shared_ptr<const pb::Vm>> renamed_vms() const;

  /// Returns the VM's last restore test on the target; an empty one if there was none.
  [[nodiscard]] pb::BackupTest last_test(std::uint64_t vm, std::string_view url) const;

  /// Returns the tables, for calling the functions in policies.hpp.
  [[nodiscard]] const machine::tables& tables() const noexcept { return t_; }

 private:
  const machine::tables& t_;
};

/// Backup counts for metrics. Computing them takes O(policies).
struct backup_counts {
  pb::Policy::Counts vms;  // summed over all backup policies
  std::uint64_t policies_with_problems = 0;
};
[[nodiscard]] backup_counts count_backups(const machine::tables& t);

}  // namespace blixard::state
