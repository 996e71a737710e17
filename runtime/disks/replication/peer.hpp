// What the relay knows of one copy on another node: its link, its file, its ranges.
//
//   unknown ──compared──► missed ──a round begins──► todo ──copied──► unsynced ──a sync──► equal
//                           ▲                                            │    ▲
//                           └──────────── the copy is lost ──────────────┘    └── the guest writes
#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "runtime/disks/replication/range_set.hpp"
#include "runtime/disks/replication/relay.hpp"
#include "runtime/disks/replication/scan.hpp"

namespace blixard::replication {

/// Whether a file is at least as new as the cluster knows it to be. 0: there is nothing to prove.
[[nodiscard]] inline bool proves(const stamp& told, const copy& known) noexcept {
  return known.stamp == 0 || (told.is == stamp::word::whole && told.generation >= known.stamp);
}

/// Of stamp::basis: what knows of that generation.
[[nodiscard]] constexpr std::uint64_t basis_of(std::uint64_t generation) noexcept {
  return 2 * generation;
}

using clock_ms = std::uint64_t;

struct backlog {
  explicit backlog(std::uint64_t ranges)
      : unknown(ranges), missed(ranges), todo(ranges), unsynced(ranges), syncing(ranges) {
    unknown.insert_all();
  }

  range_set unknown;   // may be other ones there
  range_set missed;    // to be copied
  range_set todo;      // ... in this round
  range_set unsynced;  // it was given them: a loss of power may take them
  range_set syncing;   // those of them that the sync under way makes durable

  [[nodiscard]] std::uint64_t left() const noexcept {
    return unknown.count() + missed.count() + todo.count();
  }
  /// Whatever is not surely on its disk has to be copied.
  void lost() noexcept;
  /// The whole file is equal, and synced.
  void is_equal() noexcept;
};

/// What the copy gets later than the guest hears that it is done.
struct late_op {
  stretch ranges;        // none of a flush
  clock_ms told_ms = 0;  // 0: the guest waits for it
  bool arrived = false;
};

struct peer {
  peer(const copy& c, std::uint64_t disk_ranges)
      : node(c.node), placed(c.placed), ranges(disk_ranges) {}

  node_id node;
  std::uint64_t placed;
  standing::mode is = standing::mode::behind;
  std::string why;

  // Its link
  bool connected = false;
  bool dialling = false;
  std::uint32_t owes = 0;      // answers, and ends of jobs
  std::uint64_t heard_ms = 0;  // or, later than that, when it began to owe something
  std::uint32_t failures = 0;  // in a row
  std::uint64_t retry_ms = 0;  // not dialled before

  // Its file
  std::optional<stamp> word;  // what it says, as far as we know
  stamp told;                 // what it was last told to say
  backlog ranges;
  std::uint64_t differs = 0;           // ranges of a whole file that were others than here
  std::optional<std::uint32_t> flush;  // the guest's, that makes ranges.syncing durable
  std::unique_ptr<scan> verified;      // by the comparison that is asked for; null: not begun

  // Late: first_late is the number of the oldest that has not arrived
  std::deque<late_op> late;
  std::uint32_t first_late = 0;
  std::uint64_t late_ranges = 0;
  clock_ms late_moved_ms = 0;                                   // when the oldest became that
  std::optional<std::uint32_t> late_flush;                      // that makes ranges.syncing durable
  std::deque<std::pair<std::uint32_t, std::uint32_t>> delayed;  // ops that wait, and their numbers

  // What it has was synced since it was connected: a comparison sees its cache, which a loss of
  // power may take.
  bool is_synced = false;

  // The guest ran when the copy was given to its node, or came with another file: what the relay
  // had passed on by then may land in the file here later than it is compared, until the guest has
  // stood still.
  bool came_late = false;

  // In and out
  std::uint64_t out_ms = 0;                     // held: when "out" is wished for
  std::optional<std::uint64_t> in_sync_wished;  // the generation that "in sync" was wished for at
  std::uint64_t in_step_ms = 0;                 // since when it is
  std::uint64_t most_left = 0;                  // behind: of ranges.left()
  std::uint32_t told_percent = 0;
  std::uint64_t told_ms = 0;
};

/// Of what it had missed, how much it has again.
[[nodiscard]] inline std::uint32_t percent_of(const peer& p) noexcept {
  const auto left = p.ranges.left();
  if (p.is != standing::mode::behind || left >= p.most_left) return 0;
  return static_cast<std::uint32_t>(100 - 100 * left / p.most_left);
}

}  // namespace blixard::replication
