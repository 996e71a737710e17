// The coverage rows of a policy that follows. See standby.hpp.
#include <algorithm>
#include <map>
#include <utility>

#include "messages/domain/check_share.hpp"
#include "messages/domain/drains.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/provenance.hpp"
#include "messages/domain/retention.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/describe/restores.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/rules/data/policies.hpp"
#include "runtime/state/rules/network/networks.hpp"
#include "runtime/state/rules/standby/standby.hpp"

namespace blixard::state {
namespace {

constexpr std::size_t standby_text_max_bytes = 400;
/// Another node has to fetch everything again, so a reboot must not cause that.
constexpr std::int64_t copies_move_after_ms = 3'600'000;

coverage_table& followed_rows(const command_context& w) {
  return std::get<coverage_table>(w.tables.all);
}

/// Omits the row 0.
std::vector<pb::Cover> rows_of_policy(const machine::tables& t, const std::string& policy) {
  std::vector<pb::Cover> out;
  std::get<coverage_table>(t.all).items().for_each_from(std::string_view{cover_key(policy, 1)},
                                                        [&](const coverage_table::rows::item& i) {
                                                          if (i.message->policy() == policy)
                                                            out.push_back(*i.message);
                                                          return i.message->policy() == policy;
                                                        });
  return out;
}

/// Returns the local VM that is the same machine, after a failover or before a failback.
vm_ptr local_vm_of(const fleet& all, const pb::Cover& row) {
  return all.vm(all.by<disk_index>().with_uuid(row.followed().uuid()));
}

/// A node that has not reported its pools yet may have reflinks.
bool may_keep_copies(const pb::Node& node, const pb::Policy& policy) {
  const auto suits = [&](const pb::Pool& pool) {
    return (pool.has_reflinks() || pool.size_bytes() == 0) &&
           (policy.pool().empty() || shown_pool(pool.name()) == policy.pool());
  };
  return !node.removed() && node.incarnation() != 0 &&
         (std::ranges::any_of(node.pools(), suits) ||
          (node.pools().empty() && policy.pool().empty()));
}

/// A VM that would not fit still gets its copies, on any node that can keep them.
std::uint64_t node_for_first_copy(const command_context& w, const pb::Policy& policy,
                                  const pb::Cover& placed) {
  std::vector<std::uint64_t> nodes;
  w.vms_and_nodes.inventory().nodes.for_each([&](const node_usage& n) {
    if (w.vms_and_nodes.is_present(n.id) && !n.info->draining() && may_keep_copies(*n.info, policy))
      nodes.push_back(n.id.value());
  });
  const auto tried = placed.followed().node();
  return nodes.empty() || std::ranges::count(nodes, tried) != 0
             ? tried
             : nodes[placed.vm_id() % nodes.size()];
}

bool has_room_in_state(const command_context& w, std::size_t bytes) {
  pb::Answer ignored;
  return std::get<copy_table>(w.tables.all).stored_bytes() + followed_rows(w).stored_bytes() +
                 bytes <=
             standby_limits::state_bytes &&
         w.tables.has_capacity(bytes, ignored);
}

reason state_is_full() {
  reason out;
  out.set_code(reason::SAID);
  out.set_said("the cluster's state has no room for more copies; keep fewer");
  return out;
}

/// A VM was probably deleted if its backups ended long ago, or if a newer VM has its name.
void mark_outdated(const pb::Policy& policy, std::vector<pb::Cover>& rows) {
  std::int64_t newest_ms = 0;
  std::map<std::string, std::int64_t> by_name;
  for (const auto& row : rows) {
    auto& of_name = by_name[row.tenant() + "/" + row.vm()];
    of_name = std::max(of_name, row.followed().seen_ms());
    newest_ms = std::max(newest_ms, of_name);
  }
  const auto limit_ms = std::max(outdated_after_ms, std::int64_t{late_seconds_of(policy)} * 1000);
  for (auto& row : rows)
    row.mutable_followed()->set_is_outdated(
        newest_ms - std::max(row.followed().seen_ms(), row.good_ms()) > limit_ms ||
        row.followed().seen_ms() < by_name[row.tenant() + "/" + row.vm()]);
}

void request_run(const pb::Policy& policy, const pb::Policy::Sweep& sweep, pb::Cover& row) {
  if (sweep.is_due()) {
    row.set_owed(true);
    row.set_due_index(policy.due_index());
    row.clear_attempts();
    row.clear_retry_ms();
  }
  if (sweep.asked() == 0 || sweep.options().test()) return;
  row.set_asked(sweep.asked());
  if (sweep.has_options()) row.mutable_options()->MergeFrom(sweep.options());
}

/// A schedule tests the VM that was tested longest ago, once a day.
void request_tests(const pb::Policy& policy, std::vector<pb::Cover>& rows) {
  const auto tested_ms = [](const pb::Cover& row) {
    return std::max(row.test().time_ms(), row.untried().time_ms());
  };
  const auto& sweep = policy.sweep();
  pb::Cover* oldest = nullptr;
  for (auto& row : rows) {
    if (!describe::why_untestable(row).empty()) continue;
    if (sweep.options().test()) row.set_test_owed(true);
    if (oldest == nullptr || tested_ms(row) < tested_ms(*oldest)) oldest = &row;
  }
  if (oldest != nullptr && policy.tests() && sweep.is_due() && !sweep.is_repeat())
    oldest->set_test_owed(true);
}

/// Returns false if the state has no room for a new row.
bool record_placement(const command_context& w, const pb::Policy& policy, const pb::Cover& list_row,
                      const pb::Cover& placed) {
  const auto key = cover_key(policy.name(), placed.vm_id());
  const auto* known = followed_rows(w).find(key);
  pb::Cover row = known != nullptr ? *known : placed;
  if (known == nullptr) {
    if (!has_room_in_state(w, placed.ByteSizeLong())) return false;
    row.set_key(key);
    row.set_policy(policy.name());
    row.set_since_ms(w.time_ms);
    row.set_owed(true);
    row.set_asked(list_row.asked());
    row.mutable_followed()->clear_node();
    row.mutable_followed()->set_seen_ms(std::min(placed.followed().seen_ms(), w.time_ms));
  }
  row.set_vm(placed.vm());
  row.set_store(placed.store());
  if (node_for_refresh(w.tables, row) == 0) {
    row.mutable_followed()->set_node(node_for_first_copy(w, policy, placed));
    row.mutable_followed()->clear_away_ms();
  }
  const bool is_here = policy.followed_cluster() == 0 || local_vm_of(w.vms_and_nodes, row);
  row.mutable_followed()->set_misfit(
      is_here ? "" : bounded(placed.followed().misfit(), standby_text_max_bytes));
  followed_rows(w).put(std::move(row));
  return true;
}

reason record_placements(const command_context& w, const pb::Policy& policy,
                         const pb::RunEnd& report, pb::Cover& list_row) {
  for (const auto id : report.gone())
    if (const auto key = cover_key(policy.name(), id); copies_below(w.tables, key).empty())
      followed_rows(w).erase(key);
  reason failure;
  for (const auto& placed : report.placed())
    if (!record_placement(w, policy, list_row, placed)) failure = state_is_full();
  auto rows = rows_of_policy(w.tables, policy.name());
  mark_outdated(policy, rows);
  for (auto& row : rows) followed_rows(w).put(std::move(row));
  return failure;
}

void record_damaged_copies(const command_context& w, const pb::RunEnd& report) {
  auto& all = std::get<copy_table>(w.tables.all);
  for (const auto& key : report.lost()) all.erase(key);
  for (const auto& key : report.damaged())
    if (const auto* known = all.find(key)) {
      auto copy = *known;
      copy.mutable_backup()->set_damaged(true);
      all.put(std::move(copy));
    }
}

reason record_refresh(const command_context& w, const pb::Run& run, const pb::RunEnd& report,
                      pb::Cover& row) {
  auto& followed = *row.mutable_followed();
  if (run.subset() != 0) followed.set_checked_date(run.date());
  if (!report.has_copy()) return {};
  if (!has_room_in_state(w, report.copy().ByteSizeLong())) return state_is_full();
  auto copy = report.copy();
  copy.set_key(row.key() + "/" + task_key(run.id()));
  copy.set_date(run.date());
  auto& where = *copy.mutable_backup()->mutable_copy();
  where.set_key(copy.key());
  where.set_node(run.node());
  where.set_arrived_ms(w.time_ms);
  std::get<copy_table>(w.tables.all).put(std::move(copy));
  followed.clear_manifest();
  followed.set_node(run.node());
  followed.set_full_refreshes(report.why_full().empty() ? 0 : followed.full_refreshes() + 1);
  row.set_why_full(bounded(report.why_full(), standby_text_max_bytes));
  row.set_bytes(report.bytes());
  row.set_read_bytes(report.read_bytes());
  return {};
}

std::string standby_settings_error(const pb::Policy& policy) {
  if (policy.tenant() != everywhere || !policy.labels().empty())
    return "--do follow needs --tenant '*', and selects VMs only by --vm";
  const auto is_valid = [](const auto& pairs, auto&& is_name) {
    return pairs.size() <= standby_limits::mapped_names &&
           std::ranges::all_of(pairs, [&](const pb::NameMapping::Pair& one) {
             return is_name(one.from()) && is_name(one.to()) &&
                    std::ranges::count(pairs, one.from(), &pb::NameMapping::Pair::from) == 1;
           });
  };
  const auto is_network = [](const std::string& name) {
    return is_dns_label(name) || parse_bridge_network(name).has_value();
  };
  if (!is_valid(policy.pools(), is_dns_label) || !is_valid(policy.networks(), is_network))
    return "--map-pool and --map-network each take up to " +
           std::to_string(standby_limits::mapped_names) + " different names, as OLD=NEW";
  return policy.late_seconds() > standby_limits::late_seconds ? "--late-after is above a year" : "";
}

}  // namespace

// ---------------------------------------------------------------- the policy

void require_standby_role(const pb::Policy& policy, permission_check& j) {
  if (is_following(policy)) j.require(pb::ROLE_ADMIN, everywhere, "a policy that follows backups");
}

void clear_standby_settings(pb::Policy& policy) {
  policy.clear_pool();
  policy.clear_pools();
  policy.clear_networks();
  policy.clear_late_seconds();
}

bool check_standby_settings(const command_context& w, const pb::Policy& policy,
                            pb::Answer& answer) {
  const auto reject = [&](std::string why, std::string hint = {}) {
    refuse(answer, errc::invalid_argument, std::move(why), std::move(hint));
    return false;
  };
  if (!is_following(policy))
    return (mapping_of(policy).ByteSizeLong() == 0 && policy.late_seconds() == 0) ||
           reject("--pool, --map-pool, --map-network and --late-after are only for --do follow");
  if (w.level() < standby_level) return reject("this version does not support the policy's action");
  if (auto why = standby_settings_error(policy); !why.empty()) return reject(std::move(why));
  const auto* old = std::get<policy_table>(w.tables.all).find(policy.name());
  bool has_node = old != nullptr && old->pool() == policy.pool();
  w.vms_and_nodes.inventory().nodes.for_each(
      [&](const node_usage& n) { has_node = has_node || may_keep_copies(*n.info, policy); });
  return has_node ||
         reject("copies need a pool on XFS or btrfs, and no node has one" +
                    (policy.pool().empty() ? "" : " that is called " + quote(policy.pool())),
                "see `pool list` and `help pool add`");
}

// ---------------------------------------------------------------- runs

void sweep_followed_vms(const command_context& w, pb::Policy policy) {
  auto list_row = coverage_row_for(w, policy, nullptr);
  list_row.mutable_followed();
  request_run(policy, policy.sweep(), list_row);
  followed_rows(w).put(std::move(list_row));
  auto rows = rows_of_policy(w.tables, policy.name());
  mark_outdated(policy, rows);
  for (auto& row : rows) {
    auto& followed = *row.mutable_followed();
    if (w.vms_and_nodes.is_present(node_id{followed.node()}))
      followed.clear_away_ms();
    else if (followed.away_ms() == 0)
      followed.set_away_ms(w.time_ms);
    review_copies(w, row);
    if (follows_name(policy, row.vm())) request_run(policy, policy.sweep(), row);
  }
  request_tests(policy, rows);
  for (auto& row : rows)
    if (row.good_id() != 0 || follows_name(policy, row.vm()))
      followed_rows(w).put(std::move(row));
    else
      followed_rows(w).erase(row.key());
  policy.clear_sweep();
  std::get<policy_table>(w.tables.all).put(std::move(policy));
}

std::uint64_t node_of_copies(const machine::tables& t, const pb::Cover& row) {
  const auto copies = copies_below(t, row.key());
  return copies.empty() ? row.followed().node() : copies.back()->backup().copy().node();
}

/// A replacement takes place on a node that has the VM's disks, so its copies belong there.
std::uint64_t node_for_refresh(const machine::tables& t, const pb::Cover& row) {
  const auto& all = t.vms_and_nodes;
  const auto& followed = row.followed();
  const auto& policy = *std::get<policy_table>(t.all).find(row.policy());
  const auto node = all.node(node_id{followed.node()});
  const bool is_lost = !node || node->removed() || evicts_replicas(*node) ||
                       (followed.away_ms() != 0 && !all.is_present(node_id{node->id()}) &&
                        !is_expected_back(*node, policy.turn_ms()) &&
                        policy.turn_ms() - followed.away_ms() > copies_move_after_ms);
  if (const auto vm = local_vm_of(all, row); vm && !vm->disks().empty()) {
    const auto& replicas = vm->disks(0).copies();
    if (!is_lost && std::ranges::count(replicas, node->id(), &pb::Disk::Copy::node) != 0)
      return node->id();
    for (const auto& replica : replicas)
      if (const node_id id{replica.node()}; all.is_present(id) && is_in_sync_on(*vm, id) &&
                                            !all.node(id)->draining() &&
                                            may_keep_copies(*all.node(id), policy))
        return id.value();
  }
  return is_lost ? 0 : node->id();
}

void prepare_refresh(const pb::Policy& policy, const pb::Cover& row, pb::Run& run) {
  if (row.has_options()) *run.mutable_options() = row.options();
  const auto parts = run.options().full_check() ? 1 : check_parts_of(policy);
  if (parts == 0 || (row.followed().checked_date() == run.date() && !run.options().full_check()))
    return;
  const auto day = std::chrono::sys_days{day_of(run.date())}.time_since_epoch().count();
  run.set_check_parts(parts);
  run.set_subset(static_cast<std::uint32_t>(day) % parts + 1);
}

reason record_standby_run(const command_context& w, const pb::Run& run, const pb::RunEnd& report,
                          reason failure, pb::Cover& row) {
  const auto& policy = *std::get<policy_table>(w.tables.all).find(run.policy());
  record_damaged_copies(w, report);
  if (report.taken_ms() != 0)
    row.mutable_followed()->set_seen_ms(std::min(report.taken_ms(), w.time_ms));
  row.set_warning(bounded(report.warning(), standby_text_max_bytes));
  if (failure.code() == reason::NOTHING)
    failure = run.kind() == pb::Run::PLACE ? record_placements(w, policy, report, row)
                                           : record_refresh(w, run, report, row);
  row.mutable_followed()->set_failures(
      failure.code() == reason::NOTHING ? 0 : row.followed().failures() + 1);
  return failure;
}

void review_copies(const command_context& w, pb::Cover& row) {
  const auto& policy = *std::get<policy_table>(w.tables.all).find(row.policy());
  auto& all = std::get<copy_table>(w.tables.all);
  std::vector<std::string> keys;
  std::vector<dated> dates;
  for (const auto* copy : copies_below(w.tables, row.key())) {
    const auto node = w.vms_and_nodes.node(node_id{copy->backup().copy().node()});
    if (!node || node->removed()) {
      all.erase(std::string{copy->key()});
      continue;
    }
    keys.push_back(copy->key());
    dates.push_back({.date = copy->date(),
                     .taken_ms = std::ssize(dates),
                     .is_suspect = copy->backup().damaged() || is_suspect(copy->backup())});
  }
  if (!dates.empty())
    for (const auto i : backups_to_expire(dates, policy.keep(), dates.back().date))
      all.erase(keys[i]);

  const auto left = copies_below(w.tables, row.key());
  row.mutable_followed()->set_copies(static_cast<std::uint32_t>(left.size()));
  row.set_good_id(left.empty() ? 0 : w.applied.value());
  row.set_good_ms(left.empty() ? 0 : credible_time_of(left.back()->backup()));
  if (left.empty()) row.clear_test_owed();
  const auto late_ms = (left.empty() ? row.since_ms() : row.good_ms()) +
                       std::int64_t{late_seconds_of(policy)} * 1000;
  const bool is_wanted = follows_name(policy, row.vm()) && !row.followed().is_outdated();
  row.set_late_ms(is_wanted && late_ms < w.time_ms ? late_ms : 0);
}

std::vector<pb::Cover> rows_to_place(const machine::tables& t, const std::string& policy) {
  auto rows = rows_of_policy(t, policy);
  for (auto& row : rows) {
    if (const auto copies = copies_below(t, row.key()); !copies.empty())
      row.mutable_followed()->set_manifest(copies.back()->manifest());
    row.mutable_followed()->set_node(node_for_refresh(t, row));
  }
  return rows;
}

}  // namespace blixard::state
