#include "apps/node/node_stop.hpp"

#include <spdlog/spdlog.h>
#include <caf/send.hpp>

#include <algorithm>
#include <atomic>
#include <csignal>
#include <cstdio>
#include <thread>
#include <utility>

#include "runtime/base/os/service_manager.hpp"
#include "runtime/guard/shared/lease.hpp"
#include "runtime/network/host/floating_addresses.hpp"
#include "runtime/state/rules/cluster/drains.hpp"
#include "runtime/vm/host/host.hpp"
#include "runtime/vm/host/host_stop.hpp"

namespace blixard::apps {
namespace {

using namespace std::chrono_literals;
using clock = std::chrono::steady_clock;
constexpr auto lease_request_timeout = 2s;  // timeout for extending the lease, and for giving it up

std::atomic<const std::string*> lease_path{nullptr};

/// Requests a final lease of the given duration. Returns false if no leader grants it in time; the
/// normal lease then applies.
bool request_final_lease(const stopping_node& node, std::chrono::seconds duration) {
  using actors::longer_lease_state;
  const auto has = [&](longer_lease_state p) {
    return node.info.plan.load(std::memory_order_acquire) == p;
  };
  node.info.planned_lease.store(duration, std::memory_order_release);
  node.info.plan.store(longer_lease_state::asked, std::memory_order_release);
  caf::anon_send(node.links.state, actors::longer_lease_atom::value);
  const auto until = clock::now() + lease_request_timeout;
  while (has(longer_lease_state::asked) && clock::now() < until) std::this_thread::sleep_for(5ms);
  return has(longer_lease_state::granted);
}

/// Live-migrates the VMs that support it, for as long as the cluster settings allow. The lease is
/// requested first and is long enough for the VMs that stay, because the other hosts may be
/// shutting down too.
void migrate_vms_away(const stopping_node& node) {
  constexpr auto leaderless_max = 5s;
  auto& info = node.info;
  const auto stop =
      std::chrono::ceil<std::chrono::seconds>(vm::longest_stop_timeout(node.data_dir));
  info.evacuates.store(true, std::memory_order_release);
  if (request_final_lease(node, std::clamp<std::chrono::seconds>(stop + stop_max + leaderless_max,
                                                                 limits::planned_lease,
                                                                 limits::planned_lease_max))) {
    const auto time = info.evacuation_time.load(std::memory_order_acquire);
    node.signals.allow(time + 2 * stop_max);
    extend_service_timeout(time + 3 * stop_max);
    spdlog::info("the host is shutting down: its VMs have up to {} s to migrate to other nodes",
                 time.count());
    const auto until = clock::now() + time;
    for (auto leader_seen = clock::now();
         !info.evacuated.load(std::memory_order_acquire) &&
         clock::now() < std::min(until, leader_seen + leaderless_max);
         std::this_thread::sleep_for(20ms))
      if (info.flags->leader()) leader_seen = clock::now();
    // The other host may have begun to shut down during a handover. Whichever host keeps the guest
    // needs its supervisor to resume it, and a paused guest cannot shut down.
    for (const auto limit = clock::now() + stop_max;
         clock::now() < limit && vm::has_migrating_vms(node.data_dir);)
      std::this_thread::sleep_for(50ms);
  }
  info.evacuates.store(false, std::memory_order_release);
}

/// A witness knows nothing about VMs, so it assumes that some are running.
state::stay_for witness_reason_to_stay(const actors::shared_info& info) {
  const auto raft = info.raft.load();
  const auto view = info.links.load();
  if (!raft || !view) return state::stay_for::nothing;
  const auto& voters = raft->conf.voters;
  const auto others = std::ranges::count_if(view->links, [&](const auto& link) {
    return link.connected && std::ranges::count(voters, link.node) != 0;
  });
  return others > std::ssize(voters) / 2 ? state::stay_for::nothing
                                         : state::stay_for::running_guests;
}

/// Keeps voting and serving replicas while other hosts' guests need that. All hosts may be shutting
/// down, as after a power failure with a UPS, and need not have begun at the same time.
void stay_while_needed(const stopping_node& node) {
  using state::stay_for;
  constexpr auto for_running_max = 2min;
  constexpr auto for_stopping_max = 10min;
  constexpr auto leaderless_max = 5s;
  const auto began = clock::now();
  bool has_logged = false;
  for (auto leader_seen = began; clock::now() < leader_seen + leaderless_max;
       std::this_thread::sleep_for(20ms)) {
    const auto why =
        node.info.witness ? witness_reason_to_stay(node.info) : node.info.stays_for.load();
    const bool is_decided = why != stay_for::undecided;
    const auto limit = !is_decided                       ? lease_request_timeout
                       : why == stay_for::running_guests ? for_running_max
                                                         : for_stopping_max;
    if (why == stay_for::nothing || clock::now() > began + limit) return;
    if (node.info.flags->leader()) leader_seen = clock::now();
    if (!is_decided || std::exchange(has_logged, true)) continue;
    spdlog::info("the node stays while guests on other hosts need its vote or its replicas");
    node.signals.allow(for_stopping_max + 2 * stop_max);
    extend_service_timeout(for_stopping_max + 3 * stop_max);
  }
}

/// Shuts the VMs down, and then reports the node as down, so that the cluster need not wait for the
/// lease to expire.
void shut_down_vms(const stopping_node& node) {
  node.supervisor.report_host_stop();
  node.supervisor.stop();  // or it would restart the VMs
  const vm::stopping_vms vms{node.data_dir};
  node.signals.allow(vms.longest() + 2 * stop_max);
  extend_service_timeout(vms.longest() + 3 * stop_max);
  const auto longest = std::chrono::ceil<std::chrono::seconds>(vms.longest());
  spdlog::info("the host is shutting down: its VMs ({}) have up to {} s to shut down", vms.count(),
               longest.count());
  const auto lease = std::clamp<std::chrono::seconds>(longest + stop_max, limits::planned_lease,
                                                      limits::planned_lease_max);
  if (!request_final_lease(node, lease) && vms.count() != 0)
    spdlog::warn(
        "no leader has granted a longer lease: VMs are killed when the normal lease expires");
  if (!vms.wait()) return;
  node.info.floating->give_up();  // a node that is down loses its addresses immediately
  caf::anon_send(node.links.state, actors::leave_atom::value);
  if (node.info.flags->leader()) stay_while_needed(node);
}

}  // namespace

void set_lease_path(const std::string& path) { lease_path = &path; }

void abandon_vms() {
  const auto* const path = lease_path.exchange(nullptr);
  if (path == nullptr) return;
  if (auto page = vm::lease_page::open(*path)) page->abandon();
}

std::function<bool()> watch_handover(const status_page& status) {
  return [&status, own_last = status.is_leader() ? status.raft().last : log_index{}]() mutable {
    const auto now = status.raft();
    if (now.role == status_role::leader) own_last = now.last;
    return now.cluster_size > 1 && own_last && now.commit <= own_last;
  };
}

void tell_of_running_vms(const std::string& data_dir, const status_page& status) {
  const auto count = vm::live_vm_directories(data_dir).size();
  if (count == 0) return;
  std::fprintf(stderr,
               "%zu %s running on this host%s. To stop %s, start the node again and run "
               "`vm stop NAME`.\n",
               count, count == 1 ? "VM keeps" : "VMs keep",
               status.raft().cluster_size > 1 ? " until the node's lease ends" : "",
               count == 1 ? "it" : "one");
}

void prepare_vms_for_stop(const stopping_node& node) {
  if (node.signals.signal() != SIGTERM) return;
  node.signals.allow(vm::shutdown_query_max + stop_max);
  const bool shuts_down = vm::host_shuts_down();  // the lease is still renewed meanwhile
  node.signals.allow(stop_max);
  if (shuts_down) {
    migrate_vms_away(node);
    return shut_down_vms(node);
  }
  if (request_final_lease(node, limits::planned_lease))
    spdlog::info("the VMs can keep running for {} s without this node",
                 std::chrono::seconds(limits::planned_lease).count());
}

}  // namespace blixard::apps
