// The bookkeeping of one verification: it has each suspect block judged (evidence.hpp), says which
// repairs the request allows, and writes the result. The relay and idle disks share it. Pure.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <vector>

#include "messages/ids.hpp"
#include "runtime/disks/replication/decision.hpp"
#include "runtime/disks/replication/evidence.hpp"

namespace blixard::replication {

/// Rewrites one block. Either the source or the target is the local replica.
struct repair_step {
  block_id block;
  node_id source;
  node_id target;
  repair fix;
};

class tally {
 public:
  /// `has_guest` says that a guest's memory may hold data from the local replica.
  tally(node_id self, std::span<const node_id> others, bool has_guest);

  /// Returns the repairs to carry out, in order. `range` is the position to report.
  [[nodiscard]] std::vector<repair_step> add(const block_versions& seen, std::uint64_t range,
                                             const decision& d);
  /// Counts a block in which a killed guest's last write may have reached only some replicas.
  void add_unsettled(const block_versions& seen);
  /// Notes whether a local block lacks a checksum that it may still be meant to have.
  void note_doubts(std::span<const anomaly> all);
  void repaired(const repair_step& done);

  /// Returns true if no more blocks can be tracked for the replica.
  [[nodiscard]] bool is_full(node_id node) const;
  /// Records that the replica was not compared to its end.
  void cut_short(node_id node);

  /// After the last block: returns true if the local replica wins where there is no evidence. One
  /// that has shown damage wins only by the user's choice.
  [[nodiscard]] bool local_wins(const decision& d) const;
  /// Returns the repairs that follow from that.
  [[nodiscard]] std::vector<repair_step> repairs_by_default(node_id target) const;
  /// Records that all that was not tracked for the replica is being overwritten.
  void overwrote_rest(node_id node);

  /// Returns true if the new checksums may replace the stored ones. The old ones stay while they
  /// may yet decide something: a replica that was skipped can have the only good version.
  [[nodiscard]] bool may_keep_checksums(const decision& d) const;
  void write_result(const decision& d, proposal& to) const;

 private:
  struct open_block {
    block_versions seen;
    verdict found;
    bool needs_stop = false;
  };
  struct compared {
    finding found;
    bool has_rest = false;  // flaws that are not in open_
  };

  [[nodiscard]] compared& of(node_id node);
  [[nodiscard]] std::size_t open_blocks_of(node_id node) const;
  void count(const open_block& block, std::uint64_t range);
  [[nodiscard]] std::vector<repair_step> repairs_for(const open_block& block) const;

  node_id self_;
  bool has_guest_;
  std::vector<compared> all_;     // the local replica first
  std::vector<open_block> open_;  // not repaired in all replicas
  std::uint64_t rewritten_ = 0;   // unreadable local blocks that were repaired
  judged_blocks judged_;
  bool doubts_local_ = false;
  bool has_wrong_checksums_ = false;
  bool has_doubts_ = false;
};

}  // namespace blixard::replication
