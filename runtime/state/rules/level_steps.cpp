#include "runtime/state/rules/level_steps.hpp"

#include <utility>
#include <vector>

#include "messages/domain/levels.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/rules/data/policies.hpp"
#include "runtime/state/rules/data/snapshot_identity.hpp"
#include "runtime/state/rules/data/survey.hpp"
#include "runtime/state/rules/network/firewall_rules.hpp"
#include "runtime/state/rules/network/networks.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

/// Stores the file ids of VMs created by the first release. Until level 1, only the nodes could
/// derive these ids.
void assign_all_file_ids(fleet& all, cluster_id cluster) {
  std::vector<vm_ptr> old;
  all.vms().for_each([&](const vm_item& i) {
    if (i.vm->uuid().empty()) old.push_back(i.vm);
  });
  for (const auto& vm : old) {
    pb::Vm now = *vm;
    adopt_disks(now);
    assign_file_ids(now, cluster);
    all.put_vm(std::move(now));
  }
}

/// Rewrites every placed VM so that it gets a `placed_index` (fleet::set_placement_index). A VM
/// that runs steadily would otherwise never be written again, and without the index the next outage
/// would stop it.
void assign_all_placement_indexes(fleet& all) {
  std::vector<vm_ptr> placed;
  all.vms().for_each([&](const vm_item& i) {
    if (i.vm->node() != 0) placed.push_back(i.vm);
  });
  for (const auto& vm : placed) all.put_vm(*vm);
}

/// When a drain really began is unknown.
void record_drain_times(const command_context& w) {
  w.vms_and_nodes.frozen().inventory.nodes.for_each([&](const node_usage& n) {
    if (!n.info->draining()) return;
    pb::Node node = *n.info;
    node.set_draining_since_ms(w.time_ms);
    w.vms_and_nodes.put_node(std::move(node));
  });
}

}  // namespace

void enter_level(const command_context& w, std::uint32_t level, cluster_id cluster) {
  auto& all = w.vms_and_nodes;
  const auto now = all.inventory().level;
  const auto reaches = [&](std::uint32_t one) { return now < one && level >= one; };
  if (now == 0 && cluster) {
    assign_all_file_ids(all, cluster);
    assign_ipv6_range(w, cluster);
  }
  all.set_level(level);
  if (reaches(return_vms_level)) assign_all_placement_indexes(all);
  if (reaches(retention_records_level) || reaches(recovered_retention_level))
    record_policies_in_snapshots(w);
  if (reaches(host_protection_level)) clear_unchecked_host_access(w.tables);
  if (reaches(safe_backups_level)) add_detached_disks_to_policies(w);
  if (reaches(drain_times_level)) record_drain_times(w);
  if (reaches(origin_level)) record_identities_in_snapshots(w);
  if (now < problems_level) update_missing_networks(w);
  if (now < rescue_level)
    all.frozen().inventory.nodes.for_each([&](const node_usage& n) {
      pb::Node node = *n.info;
      rename_unknown_copies(w, node);
      if (node.survey().index() != n.info->survey().index()) all.put_node(std::move(node));
    });
}

}  // namespace blixard::state
