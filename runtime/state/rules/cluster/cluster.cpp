// Commands and queries about the cluster as a whole: its feature level (level.hpp), its status and
// members, and the digest of its state.
#include <algorithm>
#include <vector>

#include "messages/domain/levels.hpp"
#include "messages/failover.hpp"
#include "runtime/state/core/condition.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/rules/cluster/cluster_plan.hpp"
#include "runtime/state/rules/cluster/drains.hpp"
#include "runtime/state/rules/cluster/events.hpp"
#include "runtime/state/rules/cluster/maintenance.hpp"
#include "runtime/state/rules/cluster/notifications.hpp"
#include "runtime/state/rules/cluster/rebalance.hpp"
#include "runtime/state/rules/cluster/settings.hpp"
#include "runtime/state/rules/data/policies.hpp"
#include "runtime/state/rules/data/survey.hpp"
#include "runtime/state/rules/data/trash.hpp"
#include "runtime/state/rules/network/networks.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

std::vector<node_id> members_below_level(const inventory& in, std::uint32_t level,
                                         std::span<const std::uint64_t> vouched) {
  std::vector<node_id> out;
  in.nodes.for_each([&](const node_usage& n) {
    const auto& node = *n.info;
    if (node.state() == pb::NODE_LEFT || node.removed() || node.level() >= level) return;
    if (std::ranges::find(vouched, n.id.value()) == vouched.end()) out.push_back(n.id);
  });
  return out;
}

std::string too_new(std::uint32_t level) {
  return "the data follows rules of level " + std::to_string(level) +
         ", this program knows those up to " + std::to_string(limits::level) +
         ": start a newer one";
}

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

/// Raises the feature level. A level that this program does not support is stored too, so that the
/// node detects it (inventory.level) and exits.
void raise_level(const command_context& w, const pb::ClusterLevel& wanted, pb::Answer& answer) {
  auto& all = w.vms_and_nodes;
  const auto now = all.inventory().level;
  if (wanted.level() <= now) return;  // two leaders proposed the same level
  const auto& vouched = wanted.vouched();
  const auto behind = members_below_level(
      all.inventory(), wanted.level(), {vouched.data(), static_cast<std::size_t>(vouched.size())});
  if (!behind.empty())
    return refuse(answer, errc::invalid_state,
                  "the program of node " + to_string(behind.front()) + " does not know level " +
                      std::to_string(wanted.level()));
  if (now == 0 && wanted.cluster_id() != 0) {
    const cluster_id cluster{wanted.cluster_id()};
    assign_all_file_ids(all, cluster);
    assign_ipv6_range(w, cluster);
  }
  all.set_level(wanted.level());
  emit_event(w, {"cluster"},
             describe::make_reason(describe::reason::CLUSTER_HAS_LEVEL, {wanted.level()}));
  if (now < return_vms_level && wanted.level() >= return_vms_level)
    assign_all_placement_indexes(all);
  if (now < retention_records_level && wanted.level() >= retention_records_level)
    record_policies_in_snapshots(w);
  if (now < problems_level) update_missing_networks(w);
  if (now < rescue_level)
    all.frozen().inventory.nodes.for_each([&](const node_usage& n) {
      pb::Node node = *n.info;
      rename_unknown_copies(w, node);
      if (node.survey().index() != n.info->survey().index()) all.put_node(std::move(node));
    });
}

void show_status(const machine::tables& t, const pb::Query& query, pb::Answer& out) {
  auto* status = out.mutable_status();
  status->set_applied_index(t.applied.value());
  const auto& in = t.vms_and_nodes.inventory();
  in.nodes.for_each([&](const node_usage& n) {
    if (n.info->state() == pb::NODE_LEFT) return;
    auto* m = status->add_members();
    m->set_id(n.id.value());
    m->set_address(n.info->address());
    m->set_state(std::string{to_string(condition_of(*n.info, {}))});
    m->set_version(n.info->version());
    m->set_name(n.info->name());
    m->set_certificate_ends(n.info->certificate_ends());
  });
  (void)summarize(in, node_id{}, *status->mutable_summary());
  status->set_level(in.level);
  if (in.level >= drains_level) *status->mutable_settings() = settings_in_effect(t);
  if (in.level < limits::level)
    for (const node_id id : members_below_level(in, limits::level)) status->add_behind(id.value());
  if (!t.permissions_of(query.who()).sees(everywhere)) return;
  show_failing_notifiers(t, *status);
  if (const auto* m = last_maintenance(t))
    *status->mutable_maintenance() = shown_maintenance(t, *m);
}

void authorize_rebalance_plan(const machine::tables& /*t*/, const pb::Query& /*q*/,
                              permission_check& j) {
  j.require(pb::ROLE_VIEWER, everywhere, "`cluster rebalance`");
}

void digest_at(const machine::tables& t, const pb::DigestAt& q, pb::Answer& out) {
  if (q.index() != 0 && q.index() != t.applied.value())
    return refuse(out, errc::unavailable,
                  "index " + std::to_string(q.index()) +
                      (q.index() > t.applied.value() ? " is not applied yet" : " has passed") +
                      ": the state is at " + to_string(t.applied));
  out.mutable_digest()->set_index(t.applied.value());
  out.mutable_digest()->set_digest(to_hex(t.digest()));
}

}  // namespace

const rule_set& cluster_rules() {
  using c = pb::Command;
  using q = pb::Query;
  static const rule_set cluster{
      .commands = {{c::kClusterLevelFieldNumber, 0, proposer::node, size_check::not_needed,
                    replica_effect::adopt, needs::nodes_only, run<&c::cluster_level, raise_level>}},
      .queries = {
          {.field = q::kClusterStatusFieldNumber,
           .needs = needs::any_role_or_itself,
           .answer = show_status},
          {.field = q::kClusterPlanFieldNumber, .needs = needs::any_role, .list = list_forecast},
          {.field = q::kRebalancePlanFieldNumber,
           .needs = authorize_rebalance_plan,
           .list = list_rebalance_plan},
          {.field = q::kDigestFieldNumber,
           .needs = needs::any_role,
           .answer = reply<&q::digest, digest_at>}}};
  return cluster;
}

}  // namespace blixard::state
