// Validates and stores the cluster-wide settings (`cluster set`).
#include "runtime/state/rules/cluster/settings.hpp"

#include <vector>

#include "messages/domain/alerts.hpp"
#include "messages/domain/levels.hpp"
#include "messages/failover.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/cluster/drains.hpp"
#include "runtime/state/rules/cluster/notifications.hpp"
#include "runtime/state/rules/cluster/saved_state.hpp"
#include "runtime/state/rules/data/trash.hpp"
#include "runtime/state/rules/data/verify.hpp"
#include "runtime/state/tables/machine.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

constexpr std::string_view the_cluster = "cluster";

bool validate_failover(const command_context& w, std::uint32_t seconds, pb::Answer& answer) {
  constexpr auto least = limits::failover_after.count();
  constexpr auto most = limits::failover_after_max.count();
  if (w.level() < failover_level) {
    refuse(answer, errc::unsupported, "a node of the cluster has an older program",
           "update it: `cluster status` names it");
  } else if (seconds < least || seconds > most) {
    refuse(answer, errc::invalid_argument,
           std::to_string(seconds) + " s is out of range: it must be " + std::to_string(least) +
               " to " + std::to_string(most) + " s");
  } else {
    return true;
  }
  return false;
}

bool validate_drain_settings(const pb::ClusterSettings& wanted, pb::Answer& answer) {
  if (moves_at_once(wanted) == 0 || moves_at_once(wanted) > max_migrations_limit)
    refuse(answer, errc::invalid_argument,
           "--max-migrations must be from 1 to " + std::to_string(max_migrations_limit));
  else if (shutdown_drain_seconds(wanted) > shutdown_drain_max_seconds)
    refuse(answer, errc::invalid_argument,
           "--shutdown-drain must be at most " + std::to_string(shutdown_drain_max_seconds / 60) +
               "m");
  return answer.error() == 0;
}

/// Applies a longer lease duration to all nodes immediately. A shorter duration takes effect for a
/// node only when it reports that it holds no longer lease (nodes.cpp).
void lengthen_leases(const command_context& w) {
  const auto seconds = usual_lease_seconds(w.tables);
  const bool marks = w.level() >= node_update_level;
  std::vector<node_ptr> affected;
  w.vms_and_nodes.inventory().nodes.for_each([&](const node_usage& n) {
    const auto has = n.info->lease_seconds();
    // A report that is in flight may predate a longer duration that was in force since.
    if (has < seconds || (marks && has > seconds && is_healthy(*n.info)))
      affected.push_back(n.info);
  });
  for (const auto& node : affected) {
    pb::Node next = *node;
    next.set_lease_seconds(std::max(node->lease_seconds(), seconds));
    if (marks) next.set_updated_index(w.applied.value());
    w.vms_and_nodes.put_node(std::move(next));
  }
}

void set_settings(const command_context& w, const pb::ClusterSettings& wanted, pb::Answer& answer) {
  const auto voters = wanted.voters();
  if (wanted.has_voters() && (voters % 2 == 0 || voters > limits::voters_max))
    return refuse(
        answer, errc::invalid_argument,
        std::to_string(voters) + " voters: an odd number up to " +
            std::to_string(limits::voters_max) + " is needed",
        w.worded("an even number of voters tolerates no more failures than one voter fewer",
                 "of an even number no more may fail than of one less"));
  const auto failover = wanted.failover_after_seconds();
  if (wanted.has_failover_after_seconds() && !validate_failover(w, failover, answer)) return;
  if (w.level() >= drains_level && !validate_drain_settings(wanted, answer)) return;
  for (const auto rate : {wanted.resync_bandwidth(), wanted.migration_bandwidth(),
                          w.level() >= links_level ? wanted.node_bandwidth() : 0})
    if (w.level() >= transfers_level && rate != 0 && rate < limits::MiB)
      return refuse(answer, errc::invalid_argument, "a bandwidth limit must be at least 1M/s",
                    "'none' removes the limit");
  if (w.level() >= notifications_level && wanted.has_notify_after_seconds() &&
      (wanted.notify_after_seconds() == 0 ||
       wanted.notify_after_seconds() > notify_after_max_seconds))
    return refuse(answer, errc::invalid_argument, "--notify-after must be from 1s to 1h", {},
                  {.flag = "--notify-after"});
  auto& table = std::get<settings_table>(w.tables.all);
  const auto* old = table.find(the_cluster);
  pb::ClusterSettings now = old == nullptr ? pb::ClusterSettings{} : *old;
  const auto highest_host = now.highest_host();
  now.MergeFrom(wanted);
  now.clear_saved_state();
  if (w.level() >= permissions_level) now.set_highest_host(highest_host);
  now.set_name(the_cluster.data(), the_cluster.size());
  table.put(std::move(now));
  if (wanted.has_failover_after_seconds()) lengthen_leases(w);
  answer.mutable_done();
}

}  // namespace

const pb::ClusterSettings& settings_of(const machine::tables& t) {
  const auto* all = std::get<settings_table>(t.all).find(the_cluster);
  return all == nullptr ? pb::ClusterSettings::default_instance() : *all;
}

std::uint32_t usual_lease_seconds(const machine::tables& t) {
  const auto* all = std::get<settings_table>(t.all).find(the_cluster);
  const auto failover = all == nullptr ? 0 : all->failover_after_seconds();
  return failover <= limits::failover_after.count() ? 0 : limits::lease_for(failover);
}

const pb::ClusterSettings& machine::settings() const { return settings_of(*t_); }

std::uint32_t machine::usual_lease_seconds() const { return state::usual_lease_seconds(*t_); }

std::uint32_t machine::failover_after_seconds() const {
  const auto* all = std::get<settings_table>(t_->all).find(the_cluster);
  return all != nullptr && all->has_failover_after_seconds()
             ? all->failover_after_seconds()
             : static_cast<std::uint32_t>(limits::failover_after.count());
}

std::uint32_t machine::voters_wanted() const {
  const auto* all = std::get<settings_table>(t_->all).find(the_cluster);
  return all != nullptr && all->has_voters() ? all->voters() : limits::voters_default;
}

pb::ClusterSettings settings_in_effect(const machine::tables& t) {
  pb::ClusterSettings out;
  out.set_voters(limits::voters_default);
  out.set_failover_after_seconds(static_cast<std::uint32_t>(limits::failover_after.count()));
  out.set_keep_deleted_seconds(default_keep_deleted_seconds);
  out.set_verify_every_seconds(default_verify_every_seconds);
  out.set_moves_at_once(default_max_migrations);
  out.set_shutdown_drain_seconds(default_shutdown_drain_seconds);
  out.set_notify_after_seconds(notify_after_seconds({}));
  out.MergeFrom(settings_of(t));
  out.clear_highest_host();
  out.clear_name();
  return out;
}

const rule_set& settings_rules() {
  using c = pb::Command;
  static const rule_set settings{
      .commands = {{c::kClusterSetFieldNumber, 1, proposer::client, size_check::not_needed,
                    replica_effect::none, data_flow::none, needs::admin_of_all,
                    run<&c::cluster_set, set_settings>},
                   {c::kRestoreExpectFieldNumber, adoption_level, proposer::client,
                    size_check::not_needed, replica_effect::none, data_flow::none,
                    needs::admin_of_all, run<&c::restore_expect, expect_restores>}},
      .queries = {{.field = pb::Query::kSavedStateFieldNumber,
                   .needs = needs::admin_of_all,
                   .answer = [](const machine::tables& t, const pb::Query&, pb::Answer& out) {
                     *out.mutable_saved_state() = saved_state_of(std::get<settings_table>(t.all));
                   }}}};
  return settings;
}

}  // namespace blixard::state
