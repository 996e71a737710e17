// Finds the problems of hosts and of the cluster as a whole (problems.hpp).
#include <algorithm>
#include <string>

#include "messages/domain/drains.hpp"
#include "messages/domain/networks.hpp"
#include "messages/domain/pools.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/state/core/majority.hpp"
#include "runtime/state/core/network_status.hpp"
#include "runtime/state/placement/mobility.hpp"
#include "runtime/state/rules/cluster/maintenance.hpp"
#include "runtime/state/rules/cluster/problem_search.hpp"
#include "runtime/state/rules/vm/power_off.hpp"

namespace blixard::state {
namespace {

constexpr std::int64_t certificate_warning_seconds = 14 * 86'400;
/// Replacing a CA takes longer, because every node and client needs the new one.
constexpr std::int64_t ca_warning_seconds = 30 * 86'400;
constexpr std::int64_t forgotten_drain_ms = 24 * 3'600'000;

std::string node_key(const pb::Node& node) { return "node/" + std::to_string(node.id()); }

}  // namespace

/// A planned absence is no problem. But it does not resolve one, and it ends with a failure of the
/// maintenance.
bool problem_search::is_excused(const pb::Node& node) const {
  const auto& m = in_.maintenance;
  return is_expected_back(node, now_ms_) && !is_known(node_key(node) + "/down") &&
         !(m.status() == pb::Maintenance::FAILED && current_node_of(m) == node.id());
}

/// Says when the replicas of a node that is down are replaced. That repeats the leader's count
/// (runtime/consensus/controllers/node_outages.hpp), which is not in the state.
std::string problem_search::rebuild_text(const pb::Node& node) {
  if (node.state() != pb::NODE_DOWN || !in_.known.has_leader) return {};
  auto since_ms = now_ms_;
  if (const auto& last = in_.known.previous;
      last && last->term == in_.term && last->down_since_ms.contains(node.id()))
    since_ms = last->down_since_ms.at(node.id());
  out_.down_since_ms[node.id()] = since_ms;
  out_.term = in_.term;
  return "; its replicas are rebuilt elsewhere from " +
         format_utc(std::max(since_ms + in_.known.replicas_after_ms, node.awaited_until_ms()));
}

void problem_search::check_cluster() {
  const auto& known = in_.known;
  const auto seen = [&](node_id id) {
    return known.observer ? known.observer(id) : node_observation{};
  };
  best_host best;
  std::size_t members = 0;
  std::size_t voters = 0;
  bool are_all_ready = true;
  nodes_.nodes.for_each([&](const node_usage& n) {
    if (n.info->removed() || n.info->state() == pb::NODE_LEFT) return;
    ++members;
    are_all_ready = are_all_ready && condition_of(*n.info, seen(n.id)) == condition::ready;
    best.has_kvm = best.has_kvm || (n.info->has_qemu() && has_kvm(*n.info));
    best.reach = std::max(best.reach, reach_of(*n.info).who);
    const auto observed = seen(n.id);
    voters += observed.votes ? 1 : 0;
    check_node(*n.info, observed);
  });
  check_links(members);
  check_held_deletions();
  check_drains();
  if (members == 2 && voters == 2)
    add(alert_kinds::two_voters, "two-voters", {},
        {"the cluster has two voters, so all VMs freeze if either node or the link between them "
         "fails",
         "add a third host, or any small machine with `blixard join TOKEN --witness`"});
  nodes_.nodes.for_each([&](const node_usage& n) {
    if (!n.info->removed() && n.info->has_qemu() && is_healthy(*n.info)) check_host(*n.info, best);
  });
  if (!known.has_leader)
    add(alert_kinds::no_majority, "node/" + to_string(known.self) + "/majority",
        {.node = known.self.value()},
        {"node " + names_(known.self.value()) +
             " cannot reach a majority of the cluster, so its VMs " +
             (seen(known.self).cut_off ? "are frozen" : "freeze when its lease expires"),
         "bring the other nodes back, or see `cluster network`; if they are lost for good, see "
         "\"Recovering a node or a "
         "cluster\" in the manual"});
  if (in_.maintenance.status() == pb::Maintenance::FAILED)
    add(alert_kinds::maintenance_failed, "maintenance", {.node = current_node_of(in_.maintenance)},
        {with_cause("the maintenance has stopped", in_.maintenance.failure()),
         "remove the cause, then run `cluster maintain --resume`",
         {"cluster", "maintain", "--resume"}});
  if (is_power_off_planned(nodes_))
    add(alert_kinds::power_off_planned, "power-off", {},
        {"a power-off is planned, and has stopped the VMs that ran",
         "power all hosts off and on, or run `cluster power-off --cancel`",
         {"cluster", "power-off", "--cancel"}});
  // A cluster that is smaller, or lacks a node, has no reserve for reasons that its user knows.
  if (known.vms_without_room != 0 && are_all_ready && members >= 3)
    add(alert_kinds::no_reserve, "reserve", {},
        {known.vms_without_room == 1 ? "1 VM would find no room if its node failed"
                                     : std::to_string(known.vms_without_room) +
                                           " VMs would find no room if their node failed",
         "add capacity, or stop VMs; `cluster plan` shows which would wait"});
}

/// A drained node takes no VMs, and counts as if it could be switched off at any moment.
void problem_search::check_drains() {
  pb::Forecast rest;
  voters{nodes_, in_.known.observer}.count(rest);
  const auto& needed = rest.needs_drained();
  nodes_.nodes.for_each([&](const node_usage& n) {
    const auto& node = *n.info;
    if (!node.draining() || node.removed() || !is_healthy(node)) return;
    const bool is_needed = needed.size() > 1 && std::ranges::contains(needed, node.id());
    const bool is_forgotten = now_ms_ - node.draining_since_ms() >= forgotten_drain_ms &&
                              node.draining_since_ms() != 0 && !is_expected_back(node, now_ms_);
    if (!is_needed && !is_forgotten) return;
    const auto name = names_(node.id());
    add(alert_kinds::node_drained, node_key(node) + "/drained", {.node = node.id()},
        "node " + name +
            (is_needed ? " is drained, and the nodes in service are no majority"
                       : " has been drained since " + format_utc(node.draining_since_ms())),
        {advice_of({run_step({"node", "undrain", name})}),
         advice_of({run_step({"cluster", "remove", name})}, "if it is no longer needed")});
  });
}

void problem_search::check_node(const pb::Node& node, const node_observation& seen) {
  const auto key = node_key(node);
  const auto id = names_(node.id());
  const auto name = "node " + id;
  const subject about{.node = node.id()};
  const auto state = condition_of(node, seen);
  const auto& drive = seen.host.drive;
  check_drive(node, drive);
  check_clock(node, seen.host.clock_error_ms);
  if (!drive.is_stalled()) check_workers(node, seen.host.stuck);  // otherwise the cause is listed
  // A node that still reports its slow drive is reachable, even if Raft's answers wait for a sync.
  const bool is_silent = state == condition::unreachable && !drive.is_slow();
  const auto rebuild = seen.witness ? "" : rebuild_text(node);
  // After the drain, only the node's replicas are still excused, while they catch up.
  if ((state == condition::down || is_silent) && !(node.draining() && is_excused(node))) {
    const auto first = drive.is_slow()        ? pb::Advice::CHECK_DRIVE
                       : has_link_fault(node) ? pb::Advice::CHECK_LINK
                                              : pb::Advice::START_NODE;
    advice_list ways{advice_of({manual_step(first, node.id())})};
    if (first == pb::Advice::START_NODE)
      ways.push_back(
          advice_of({manual_step(pb::Advice::CHECK_LINK, node.id())}, "if they are running"));
    if (in_.known.has_leader)
      ways.push_back(
          lossy_advice_of({run_step({"cluster", "remove", id})}, "if it is lost for good"));
    add(alert_kinds::node_down, key + "/down", about,
        name + (is_silent ? " does not answer" : " is down"), ways)
        .mutable_fix()
        ->append(rebuild);
  }
  if (state == condition::recovering)
    add(alert_kinds::node_recovering, key + "/recovering", about,
        {name + " is repairing its log, and does not vote until it has caught up",
         "wait, and check its drive if this happens again"});
  if (node.disk_full() && !drive.is_slow())
    add(alert_kinds::node_disk_full, key + "/disk", about,
        {name +
             (node.read_only() ? " cannot write to its data directory" : " is out of disk space"),
         node.read_only() ? "repair the file system of its data directory"
                          : "free space in the file system of its data directory"});
  const auto expiry = seen.witness ? seen.certificate_ends : node.certificate_ends();
  if (expiry != 0 && expiry != in_.known.ca_ends &&
      expiry - now_ms_ / 1000 < certificate_warning_seconds)
    add(alert_kinds::certificate_expiring, key + "/certificate", about,
        {"the certificate of " + name + " expires " + format_utc(expiry * 1000),
         "replace the certificate's file, or its CA's if that ends first; the node reads them "
         "again by itself"});
  for (const auto& pool : node.pools()) {
    const subject of_pool{.name = shown_pool(pool.name()), .node = node.id()};
    const auto where = "pool " + of_pool.name + " on " + name;
    if (pool.is_filling())
      add(alert_kinds::pool_filling, key + "/filling/" + of_pool.name, of_pool,
          where + (stalled_pools_.contains({node.id(), pool.name()})
                       ? " is full, and guests are paused"
                       : " is nearly full"),
          {advice_of({inspect_step({"disk", "list"}), inspect_step({"trash", "list"}),
                      manual_step(pb::Advice::MAKE_ROOM, node.id(), of_pool.name)})});
    if (!pool.problem().empty())
      add(alert_kinds::pool_unavailable, key + "/pool/" + of_pool.name, of_pool,
          where + " is unavailable: " + pool.problem(), pool_advice(node, pool));
  }
  check_purges(node);
  if (!is_healthy(node)) return;
  for (const auto& conflict : problems_of(node))
    add(alert_kinds::network_conflict,
        key + "/network/" + hex_digits(hash_of(object_kind::named, 0, conflict).low).substr(0, 8),
        about,
        {name + " has a network conflict: " + conflict, "see \"Network conflicts\" in the manual"});
}

void problem_search::check_purges(const pb::Node& node) {
  for (const auto& purge : node.purges()) {
    if (now_ms_ >= purge.until_ms()) continue;
    const subject about{purge.tenant(), purge.name(), node.id()};
    const auto others =
        purge.earlier() == 0 ? " was" : " and " + std::to_string(purge.earlier()) + " more were";
    add(alert_kinds::trash_purged, node_key(node) + "/purged/" + purge.tenant(), about,
        {"the deleted VM " + about.text() + others + " purged from the trash early, because " +
             (purge.is_for_limit() ? "the trash had too many VMs"
                                   : "a drive of node " + names_(node.id()) + " was about to fill"),
         std::string{purge.is_for_limit() ? "delete short-lived VMs with --now"
                                          : "free space there"} +
             "; only a backup can bring back what was purged, and `event list --kind trash` lists "
             "it"})
        .set_since_ms(purge.time_ms());
  }
}

void problem_search::check_authority() {
  const auto expiry = in_.known.ca_ends;
  if (expiry != 0 && expiry - now_ms_ / 1000 < ca_warning_seconds)
    add(alert_kinds::ca_expiring, "ca", {},
        {"the CA in tls-ca expires " + format_utc(expiry * 1000) +
             ", and all certificates that it has signed end with it",
         "renew the CA, and replace its file on all nodes and clients; the nodes read it again by "
         "themselves"});
}

void problem_search::check_drive(const pb::Node& node, const drive_status& drive) {
  if (!drive.is_slow()) return;
  const auto name = "the drive with the log of node " + names_(node.id());
  const auto rounded = [](std::uint64_t ms) {
    return format_duration_ms(ms - ms % (ms < 10'000 ? 100 : 1000));
  };
  add(alert_kinds::drive_slow, node_key(node) + "/drive", {.node = node.id()},
      {drive.silent_ms > drive.sync_ms ? name + " has not responded for " + rounded(drive.silent_ms)
                                       : name + " is slow: a sync takes " + rounded(drive.sync_ms),
       "VMs may freeze if another node fails. Check `iostat -x 1` and `dmesg` on that host; move "
       "busy disks to another pool, or replace the drive"});
}

void problem_search::check_workers(const pb::Node& node, const stuck_worker& stuck) {
  if (stuck.name.empty()) return;
  const auto name = "the worker " + stuck.name + " of node " + names_(node.id());
  const auto key = node_key(node) + "/worker";
  if (stuck.has_no_thread)
    add(alert_kinds::worker_stuck, key, {.node = node.id()},
        {name + " cannot start, because its host has no free thread",
         "free memory or end processes on that host, or raise TasksMax or kernel.pid_max; the node "
         "keeps trying"});
  else
    add(alert_kinds::worker_stuck, key, {.node = node.id()},
        {name + " has made no progress for " +
             format_duration_ms(stuck.seconds / 60 * std::uint64_t{60'000}),
         "check `dmesg` on that host for a drive or a mount that hangs; see \"Stuck workers\" in "
         "the manual"});
}

void problem_search::check_host(const pb::Node& node, const best_host& best) {
  const auto key = node_key(node);
  const auto name = "node " + names_(node.id());
  const subject about{.node = node.id()};
  const auto after_colon = [](const std::string& why) { return why.empty() ? why : ": " + why; };
  if (!has_kvm(node) && (best.has_kvm || node.has_had_kvm()))
    add(alert_kinds::no_kvm, key + "/kvm", about,
        {name + (node.has_had_kvm() ? " has lost KVM" : " has no KVM") +
             ", so it emulates its VMs slowly" + after_colon(node.qemu().why_emulated()),
         "turn on virtualisation in its firmware, and check /dev/kvm"});
  if (reach_of(node).who < best.reach)
    add(alert_kinds::network_limited, key + "/reach", about,
        {"the VMs on " + name + " cannot be reached from other hosts" +
             after_colon(node.network_reason()),
         "remove the cause, then restart the node's service"});
  if (!node.qemu().why_unconfined().empty())
    add(alert_kinds::unconfined, key + "/unconfined", about,
        {"QEMU is not confined on " + name + ": " + node.qemu().why_unconfined(),
         "remove the cause, then restart the node's service"});
  const auto held = node.held_memory_bytes();
  const auto used = nodes_.find(node_id{node.id()})->allocated.memory_bytes;
  if (held != 0 && used != 0 && used + held > node.host().memory_bytes())
    add(alert_kinds::memory_held, key + "/memory", about,
        {name + " may run out of memory: its VMs have " + format_size(used) +
             ", and huge pages and the ZFS cache may take " + format_size(held) + " of its " +
             format_size(node.host().memory_bytes()),
         "lower zfs_arc_max or vm.nr_hugepages, then restart the node's service"});
  check_bridges(node);
}

void problem_search::check_bridges(const pb::Node& node) {
  const auto name = "node " + names_(node.id());
  for (const auto& [network, bridge] : bridges_) {
    if (bridge.empty()) continue;
    const subject about{.name = bridge, .node = node.id()};
    if (lacks_bridge(node, bridge))
      add(alert_kinds::bridge_missing, node_key(node) + "/bridge/" + bridge, about,
          {"the bridge " + bridge + " is missing or down on " + name + ", so VMs of network " +
               network + " have no link there",
           "add the bridge to that host's network configuration"});
    else if (std::ranges::count(node.lans().stp_bridges(), bridge) != 0)
      add(alert_kinds::bridge_stp, node_key(node) + "/stp/" + bridge, about,
          {"the bridge " + bridge + " on " + name +
               " runs the spanning tree protocol (STP), so each start or migration leaves a VM "
               "without a "
               "network for 30 s",
           "run `ip link set " + bridge +
               " type bridge stp_state 0` there, and turn STP off in that host's "
               "network configuration"});
  }
}

}  // namespace blixard::state
