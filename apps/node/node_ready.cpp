#include "apps/node/node_ready.hpp"

#include <algorithm>
#include <chrono>
#include <thread>

#include "messages/limits.hpp"
#include "runtime/consensus/storage/free_space.hpp"
#include "runtime/net/io/loop.hpp"

namespace blixard::apps {
namespace {

using namespace std::chrono_literals;
using clock = std::chrono::steady_clock;
constexpr auto ready_poll_interval = 10ms;
constexpr auto no_majority_max = 500ms;  // while no majority is connected
constexpr auto leaderless_max = 2s;      // with a majority, which may need several elections
constexpr auto unregistered_max = 10s;  // the previous incarnation's lease may have to expire first
constexpr std::uint64_t lag_max = 1000;

bool has_lease(const actors::shared_info& info) {
  return net::boottime_ns() < info.lease_ends_ns.load(std::memory_order_relaxed);
}

bool can_run_vms(const actors::shared_info& info) {
  return info.registered.load(std::memory_order_acquire) && has_lease(info);
}

/// Returns true if enough voters are connected to elect a leader. If no voters are known yet, any
/// connected peer is enough.
bool is_majority_connected(const actors::shared_info& info) {
  const auto raft = info.raft.load();
  const auto view = info.links.load();
  if (!raft || !view) return false;
  const auto& voters = raft->conf.voters;
  const auto seen = std::ranges::count_if(view->links, [&](const auto& l) {
    return l.connected && (voters.empty() || std::ranges::find(voters, l.node) != voters.end());
  });
  const auto own = std::ranges::find(voters, info.self) != voters.end() ? 1 : 0;
  return static_cast<std::size_t>(seen + own) > voters.size() / 2;
}

/// Returns the number of committed entries that are not applied yet.
std::uint64_t lag_of(const actors::shared_info& info) {
  const auto s = info.flags->read();
  const auto committed =
      std::max(s.raft.commit.value(), info.highest_commit_seen.load(std::memory_order_relaxed));
  return committed - std::min(committed, s.state.applied.value());
}

bool is_worth_waiting(const actors::shared_info& info, clock::duration waited) {
  const auto raft = info.raft.load();
  if ((raft && raft->recovering) || lag_of(info) > lag_max) return false;
  // The only voter wins its election, however long a busy host takes for it.
  const bool depends_on_others = raft && raft->conf.voters != std::vector{info.self};
  if (info.flags->leader() || !depends_on_others) return waited < unregistered_max;
  return waited < (is_majority_connected(info) ? leaderless_max : no_majority_max);
}

}  // namespace

metrics::readiness readiness_of(const actors::shared_info& info, const node_config& config) {
  metrics::readiness r;
  const auto now_ns = net::monotonic_ns();
  const auto s = info.flags->read();
  const auto view = info.raft.load();
  const auto silent_ns = now_ns - std::min(now_ns, s.raft.leader_contact_ns);
  if (const auto links = info.links.load(); links && links->expected_by_cluster)
    r.reasons.emplace_back(
        "members of another cluster are trying to reach this node, which is the only member of its "
        "own cluster");
  if (s.raft.cluster_size == 0) r.reasons.emplace_back("not a member of a cluster yet");
  if (view && view->recovering)
    r.reasons.emplace_back("the log is damaged or an old copy, and is being repaired");
  if (!s.raft.leader)
    r.reasons.emplace_back("no leader is known");
  else if (silent_ns > config.election_max_ms * std::uint64_t{1'000'000})
    r.reasons.emplace_back("no message from the leader within the election timeout");
  else if (!info.witness && !info.registered.load(std::memory_order_acquire))
    r.reasons.emplace_back("not registered with the cluster yet: this node gets no VMs");
  else if (!info.witness && !has_lease(info))
    r.reasons.emplace_back("no lease: this node may not run VMs");
  if (lag_of(info) > lag_max)
    r.reasons.emplace_back("more than 1000 committed entries are not applied yet");
  const auto space = storage::check_free_space(config.data_dir, info.data_dir_space.load());
  if (space != storage::free_space::enough || (view && view->disk_full))
    r.reasons.emplace_back("the data directory cannot be written");
  return r;
}

void wait_until_ready(const actors::shared_info& info, const stop_signals& signals,
                      const std::function<void()>& send_ticks) {
  const auto began = clock::now();
  const auto is_done = [&] {
    return info.witness ? static_cast<bool>(info.flags->leader()) : can_run_vms(info);
  };
  while (!signals.stop_requested() && !is_done() && is_worth_waiting(info, clock::now() - began)) {
    send_ticks();
    std::this_thread::sleep_for(ready_poll_interval);
  }
}

}  // namespace blixard::apps
