// The state that the components of a member share: the options, the Raft core, the environment and
// the apply progress.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <unordered_map>
#include <vector>

#include "messages/byte_limits.hpp"
#include "messages/limits.hpp"
#include "runtime/consensus/member/commands.hpp"
#include "runtime/consensus/member/host_reports.hpp"
#include "runtime/consensus/member/member_environment.hpp"
#include "runtime/consensus/member/outbox.hpp"
#include "runtime/consensus/raft/core.hpp"
#include "runtime/consensus/raft/log_size.hpp"
#include "runtime/consensus/raft/snapshots.hpp"
#include "runtime/consensus/storage/incoming.hpp"
#include "runtime/state/core/lease_table.hpp"

namespace blixard::consensus {

struct options {
  cluster_id cluster;
  bool witness = false;  // this node votes but stores no data
  std::uint64_t tick_ns = 0;
  std::uint32_t election_ticks = 0;                   // the longest election timeout of any member
  std::uint64_t voter_timeout_ns = 15'000'000'000;    // until an unresponsive voter is replaced
  std::uint64_t transfer_timeout_ns = 5'000'000'000;  // for a leadership transfer
  /// The interval between removal notices to a removed node, and how long a node must keep
  /// receiving them before it exits.
  std::uint64_t notice_every_ns = 500'000'000;
  std::uint64_t notice_span_ns = 2'000'000'000;
  bool adaptive_window = false;  // pass the time to the core, so that its windows adapt
  raft::encoder::buffer_source buffers = &buffer::make;

  /// The duration of a node's lease for running VMs, and the extra time that a leader waits before
  /// it treats a lease as expired.
  std::uint64_t lease_ns = 0;
  std::uint64_t lease_margin_ns = 0;
  [[nodiscard]] std::uint64_t renew_ns() const noexcept { return lease_ns / 6; }

  /// Take a snapshot after this many applied entries; 0 disables this trigger.
  std::uint64_t snapshot_entries = 0;
  /// Also when the newest one is this old and anything has changed, because it is the way back
  /// from a damaged log. 0 disables this trigger.
  std::uint64_t snapshot_every_ticks = 0;
  std::uint64_t snapshot_age_ticks = 0;  // of the newest one at the start
  std::uint64_t snapshot_log_bytes = limits::snapshot_log_bytes;
  std::uint64_t snapshot_rate = 0;           // bytes per second to all peers; 0 means unlimited
  std::uint32_t snapshot_retry_ticks = 100;  // delay after a snapshot could not be stored
  raft::chunk_limits chunks;
  /// The partial snapshot that was received before the last restart.
  std::optional<storage::incoming_snapshot> incoming;

  /// Limits on the in-memory log, which apply with or without a snapshot. Entries are kept for
  /// followers that lag slightly or are catching up; a leader under full load writes a million
  /// entries in ten seconds. The minimum size covers the buffer that is being filled, plus one
  /// more.
  raft::log_limits log{.keep = {.always = 10'000, .most = 1'000'000},
                       .most_bytes = 256 * limits::MiB,
                       .least_bytes = 2 * limits::MiB};
  raft::log_meter log_marks = raft::log_meter();
  /// A member that has not responded for this long is treated as possibly gone for good.
  std::uint64_t silent_ns = 3'000'000'000;
};

/// Records when this leader last had a response from each peer. The core resets that information at
/// every quorum check.
class peer_times {
 public:
  void clear() noexcept { last_response_ns_.clear(); }
  /// Sets `recent_active` for the peers that responded within `silent_ns`. A peer that has never
  /// responded is treated as if it had at `presumed_ns`, or as inactive if that is 0.
  void complete(raft::status& s, std::uint64_t now_ns, std::uint64_t silent_ns,
                std::uint64_t presumed_ns = 0) {
    for (auto& p : s.peers) {
      if (p.recent_active) last_response_ns_[p.id] = now_ns;
      const auto last = last_response_ns_.find(p.id);
      const bool has_responded = last != last_response_ns_.end();
      p.recent_active = (has_responded || presumed_ns != 0) &&
                        now_ns - (has_responded ? last->second : presumed_ns) < silent_ns;
    }
  }

 private:
  std::unordered_map<node_id, std::uint64_t> last_response_ns_;
};

struct member_context {
  member_context(member_environment& node, options o, const raft::config& config,
                 const raft::disk_state& disk, log_index applied_before)
      : opts(std::move(o)),
        env(node),
        core(config, disk, applied_before, disk.snapshot),
        out(opts.buffers),
        leases(opts.lease_ns, opts.lease_margin_ns),
        hosts(opts.renew_ns()),
        dispatched(applied_before),
        applied(applied_before) {}

  options opts;
  member_environment& env;
  raft::core core;
  outbox out;
  waiting_commands commands;
  state::lease_table leases;
  peer_times contacts;
  host_reports hosts;

  std::uint64_t leading_since_ns = 0;
  std::uint64_t ticks = 0;
  log_index dispatched;       // last committed index passed to the state machine
  log_index applied;          // last index that the state machine has applied
  log_index conf_dispatched;  // last configuration entry passed to the state machine

  void note(member_event what, node_id who = {}, std::uint64_t a = 0, std::uint64_t b = 0) {
    env.note(what, who, a, b);
  }
  /// Returns the core's status, with `recent_active` set for the peers that responded within
  /// options::silent_ns.
  [[nodiscard]] raft::status status() {
    auto s = core.status();
    contacts.complete(s, env.now_ns(), opts.silent_ns);
    return s;
  }
  /// As member::peers().
  [[nodiscard]] std::vector<raft::peer_status> peers(std::uint64_t silent_ns) {
    auto s = core.status();
    contacts.complete(s, env.now_ns(), silent_ns, leading_since_ns);
    return std::move(s.peers);
  }
};

}  // namespace blixard::consensus
