// Commands and queries about the cluster as a whole: its feature level (level.hpp), its status and
// members, and the digest of its state.
#include <algorithm>
#include <vector>

#include "messages/domain/levels.hpp"
#include "messages/failover.hpp"
#include "runtime/state/core/condition.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/cluster/cluster_plan.hpp"
#include "runtime/state/rules/cluster/drains.hpp"
#include "runtime/state/rules/cluster/events.hpp"
#include "runtime/state/rules/cluster/maintenance.hpp"
#include "runtime/state/rules/cluster/notifications.hpp"
#include "runtime/state/rules/cluster/rebalance.hpp"
#include "runtime/state/rules/cluster/settings.hpp"
#include "runtime/state/rules/data/trash.hpp"
#include "runtime/state/rules/level_steps.hpp"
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

/// Raises the feature level. A level that this program does not support is stored too, so that the
/// node detects it (inventory.level) and exits.
void raise_level(const command_context& w, const pb::ClusterLevel& wanted, pb::Answer& answer) {
  const auto& all = w.vms_and_nodes;
  if (wanted.level() <= w.level()) return;  // two leaders proposed the same level
  const auto& vouched = wanted.vouched();
  const auto behind = members_below_level(
      all.inventory(), wanted.level(), {vouched.data(), static_cast<std::size_t>(vouched.size())});
  if (!behind.empty())
    return refuse(answer, errc::invalid_state,
                  "the program of node " + to_string(behind.front()) + " does not know level " +
                      std::to_string(wanted.level()));
  enter_level(w, wanted.level(), cluster_id{wanted.cluster_id()});
  emit_event(w, {"cluster"},
             describe::make_reason(describe::reason::CLUSTER_HAS_LEVEL, {wanted.level()}));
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
                    replica_effect::adopt, data_flow::none, needs::nodes_only,
                    run<&c::cluster_level, raise_level>}},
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
