// Manages this node's share of the trash (runtime/state/rules/data/trash.hpp), and updates the
// metrics for replica verification and live migration.
//
// A node never deletes files from the trash on its own. It reports the files that it finds, and
// when its file system is nearly full, it asks the cluster to purge the oldest VM.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>

#include "actors/links.hpp"
#include "messages/schema/cluster.pb.h"
#include "metrics/registry.hpp"
#include "runtime/vm/supervisor.hpp"

namespace blixard::actors {

class trash_monitor {
 public:
  trash_monitor(const shared_info& info, vm::supervisor& supervisor);

  /// Called with this node's latest record in the cluster state.
  void update_node(const pb::Node& node);
  /// Called when a VM on this node changes. `vm` is null if the VM is no longer assigned to this
  /// node.
  void update_vm(vm_id id, const pb::Vm* vm);
  /// Forgets all VMs. The caller then passes in the ones that are still assigned.
  void forget_vms();

  /// Adds a report to `to` for each trash entry whose files differ from the record in `node`.
  static void add_updates(const vm::set_aside_files& found, const pb::Node& node,
                          pb::NodeFiles& to);
  /// Returns the command to propose to free disk space, if one is needed.
  [[nodiscard]] static std::optional<pb::Command> purge_command(const vm::set_aside_files& found,
                                                                const pb::Node& node);

 private:
  void count_migration(vm_id id, const pb::Vm* vm);

  const shared_info& info_;
  vm::supervisor& supervisor_;
  std::map<vm_id, std::uint64_t> verifying_;  // pb::Verifying.id
  std::set<vm_id> differing_;
  std::map<vm_id, std::uint64_t> migrating_;  // pb::Begun.index
  metrics::counter verifications_;
  metrics::gauge replicas_differing_;
  metrics::gauge trash_bytes_;
  metrics::counter migrations_completed_;
  metrics::counter migrations_failed_;
  metrics::histogram downtime_;
};

}  // namespace blixard::actors
