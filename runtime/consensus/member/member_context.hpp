// What the parts of a member stand on: the core, the node around it, and how far things have got.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <unordered_map>
#include <vector>

#include "messages/byte_limits.hpp"
#include "messages/limits.hpp"
#include "runtime/consensus/member/commands.hpp"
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
  bool witness = false;  // this node votes and has no data
  std::uint64_t tick_ns = 0;
  std::uint32_t election_ticks = 0;                   // the longest election timeout of any member
  std::uint64_t voter_timeout_ns = 15'000'000'000;    // until a silent voter is replaced
  std::uint64_t transfer_timeout_ns = 5'000'000'000;  // for another one to take over
  /// Who has been removed is told so often, and believes it after so long.
  std::uint64_t notice_every_ns = 500'000'000;
  std::uint64_t notice_span_ns = 2'000'000'000;
  bool adaptive_window = false;  // tell the core the time, so that windows adapt
  raft::encoder::buffer_source buffers = &buffer::make;

  std::uint64_t lease_ns = 0;  // of a node that runs VMs, and how much longer a leader waits
  std::uint64_t lease_margin_ns = 0;

  std::uint64_t snapshot_entries = 0;  // take one after so many applied entries; 0: never for that
  std::uint64_t snapshot_log_bytes = limits::snapshot_log_bytes;
  std::uint64_t snapshot_rate = 0;           // bytes per second to all peers together; 0: no limit
  std::uint32_t snapshot_retry_ticks = 100;  // after one that could not be stored
  raft::chunk_limits chunks;
  /// What a former process received of a snapshot.
  std::optional<storage::incoming_snapshot> incoming;

  /// What the log keeps in memory is bounded, with a snapshot or without one. Entries are kept for
  /// a follower that is a little late, and for one that is being brought up: a leader under full
  /// load writes a million in ten seconds. The least is the buffer that is being filled, and one
  /// more.
  raft::log_limits log{.keep = {.always = 10'000, .most = 1'000'000},
                       .most_bytes = 256 * limits::MiB,
                       .least_bytes = 2 * limits::MiB};
  raft::log_meter log_marks = raft::log_meter();
  /// A member that has not answered for so long may never be back.
  std::uint64_t silent_ns = 3'000'000'000;
};

/// Whom this leader has heard, and when: the core forgets at every check of its quorum.
class peer_times {
 public:
  void clear() noexcept { heard_ns_.clear(); }
  /// Marks those as active that have answered within `silent_ns`. Who never has, counts as heard at
  /// `presumed_ns`; 0: as silent.
  void complete(raft::status& s, std::uint64_t now_ns, std::uint64_t silent_ns,
                std::uint64_t presumed_ns = 0) {
    for (auto& p : s.peers) {
      if (p.recent_active) heard_ns_[p.id] = now_ns;
      const auto heard = heard_ns_.find(p.id);
      const bool ever = heard != heard_ns_.end();
      p.recent_active =
          (ever || presumed_ns != 0) && now_ns - (ever ? heard->second : presumed_ns) < silent_ns;
    }
  }

 private:
  std::unordered_map<node_id, std::uint64_t> heard_ns_;
};

struct member_context {
  member_context(member_environment& node, options o, const raft::config& config,
                 const raft::disk_state& disk, log_index applied_before)
      : how(std::move(o)),
        to(node),
        core(config, disk, applied_before, disk.snapshot),
        out(how.buffers),
        leases(how.lease_ns, how.lease_margin_ns),
        handed(applied_before),
        applied(applied_before) {}

  options how;
  member_environment& to;
  raft::core core;
  outbox out;
  waiting_commands commands;
  state::lease_table leases;
  peer_times heard;

  std::uint64_t leading_since_ns = 0;
  std::uint64_t ticks = 0;
  log_index handed;       // last committed index given to the state machine
  log_index applied;      // last index that it reported
  log_index conf_handed;  // of the last change of members among them

  void note(fact what, node_id who = {}, std::uint64_t a = 0, std::uint64_t b = 0) {
    to.note(what, who, a, b);
  }
  /// What the core knows of its peers, with those as active that have answered lately.
  [[nodiscard]] raft::status status() {
    auto s = core.status();
    heard.complete(s, to.now_ns(), how.silent_ns);
    return s;
  }
};

}  // namespace blixard::consensus
