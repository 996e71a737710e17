#include "apps/node/core_config.hpp"

#include <sys/random.h>

#include <algorithm>

#include "messages/byte_limits.hpp"
#include "messages/limits.hpp"
#include "runtime/consensus/raft/core.hpp"

namespace blixard::apps {

std::uint64_t seed_of(const node_config& config) {
  if (config.seed != 0) return config.seed + config.id.value();
  std::uint64_t seed = 0;
  (void)!getrandom(&seed, sizeof seed, 0);
  return seed;
}

raft::config core_config(const node_config& c, const node_disk& disk) {
  const auto ticks = [&](std::uint32_t ms) {
    return std::max(1U, (ms + c.tick_ms - 1) / c.tick_ms);
  };
  raft::config out;
  out.id = c.id;
  out.election_min_ticks = ticks(c.election_min_ms);
  out.election_max_ticks = ticks(c.election_max_ms);
  out.heartbeat_ticks = ticks(c.heartbeat_ms);
  out.quorum_loss_ticks = ticks(limits::quorum_loss_ms);
  out.awaits_syncs = true;
  out.election_rank = c.election_rank;
  out.seed = seed_of(c);
  out.max_inflight_msgs = limits::inflight_max_messages;
  out.max_inflight_bytes = limits::inflight_max_bytes;
  out.max_msg_bytes = limits::append_max_bytes;
  out.max_committed_bytes = 4 * limits::append_max_bytes;
  out.max_uncommitted_bytes = limits::uncommitted_max_bytes;
  out.max_unsynced_bytes = limits::unsynced_max_bytes;
  out.repair = disk.repair;
  out.reads = c.lease_reads ? raft::read_mode::lease : raft::read_mode::safe;
  out.clock_drift_percent = c.clock_drift_percent;
  // After hearing from a leader, every node promises not to vote for a while, regardless of its own
  // --reads. A leader with lease reads therefore works with any followers. The slack allows for a
  // late tick followed by a punctual one, and for one clock jump.
  out.tick_us = c.tick_ms * 1000;
  out.promise_ticks = std::max(1U, limits::promise_max_ms / c.tick_ms);
  out.promise_slack_ticks = 3;
  out.restart_hold_ticks = ticks(limits::promise_max_ms) + 2;
  out.restarted = disk.raft.hard.term.value() != 0;
  out.learner_ticks = out.heartbeat_ticks;
  out.forward = false;  // the router forwards whole requests
  return out;
}

}  // namespace blixard::apps
