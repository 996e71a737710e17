// Decides which version of a block is the good one, and what a copy may do to a block that differs.
// Every repair and resynchronisation asks here, with or without a running guest. Pure.
//
// A verification stores checksums together with a mark. A replica whose change map shows no write
// to a block since that mark must still have the checksum, or it is damaged. No replica is judged
// by another one's map, so an old checksum never undoes a write.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <vector>

#include "messages/ids.hpp"
#include "runtime/disks/replication/decision.hpp"

namespace blixard::replication {

/// Values that no checksum has.
inline constexpr block_sum unreadable_sum = 0;
inline constexpr block_sum any_content = 2;

/// The number of damaged or differing blocks that are tracked for one replica.
inline constexpr std::uint64_t differences_max = 256;
/// Why a resynchronisation stops beyond that number.
inline constexpr const char* source_is_damaged = "the local disk is damaged or cannot be read";

/// The conditions of a repair, which are checked just before the write, while no other write can
/// happen. The overwritten bytes are saved.
struct repair {
  /// The target must have this checksum. With unreadable_sum, only what it cannot read is
  /// rewritten.
  block_sum damaged = unreadable_sum;
  block_sum intact = 0;  // the source must have this one, unless it is 0
  /// It restores a stored checksum's version, possibly long after the damage was found. A later
  /// write voids it, even one that equals the damage.
  bool is_void_if_written = false;

  [[nodiscard]] bool accepts(block_sum source) const noexcept {
    return intact == 0 || intact == source;
  }
};

/// A block's stored checksum.
struct expectation {
  block_sum sum = 0;  // 0: there is none, or the block has been written since
  /// False if a crash or the loss of the change map has left it unknown whether it was written.
  bool is_certain = false;
  bool is_written = false;

  /// Returns the checksum that the block must have, or 0.
  [[nodiscard]] block_sum required() const noexcept { return is_certain ? sum : 0; }
  [[nodiscard]] bool is_met_by(block_sum seen) const noexcept {
    return seen != unreadable_sum && (sum == 0 || sum == seen);
  }
};

/// A local block that is unreadable, or does not have its stored checksum.
struct anomaly {
  std::uint64_t range = 0;
  block_sum sum = unreadable_sum;
  expectation stored = {};

  [[nodiscard]] bool is_damage() const noexcept {
    return sum == unreadable_sum || stored.required() != 0;
  }
  [[nodiscard]] bool is_doubt() const noexcept { return !is_damage() && !stored.is_written; }
  /// Returns what the cluster is to record about a replica that has this damage.
  [[nodiscard]] difference as_damage_of(node_id node, block_id block) const noexcept {
    return {block.disk, block.index, sum, stored.required(), node};
  }
};

/// Returns the stored checksum that the range does not have, if it is among the anomalies.
[[nodiscard]] expectation expectation_of(std::span<const anomaly> all,
                                         std::uint64_t range) noexcept;

/// Returns true if a block with the checksum `has` may be overwritten with one that has `gets`.
[[nodiscard]] bool may_repair(repair fix, expectation stored, block_sum has,
                              block_sum gets) noexcept;

/// These return the repair that a copy's source needs, if any, by what it has read or by a record.
[[nodiscard]] std::optional<repair> repair_for(const anomaly& found) noexcept;
[[nodiscard]] std::optional<repair> repair_for(const difference& recorded) noexcept;

/// What is known about another replica's version of a block.
struct candidate {
  bool has_all_writes = false;  // that were acknowledged
  bool has_known_damage = false;
};

/// Returns true if a repair or a read may take the block from that replica. If the right checksum
/// is known, a replica that is out of date is as good a source as any.
[[nodiscard]] bool may_supply(repair fix, candidate from) noexcept;

/// Returns the reachable replicas that may supply a block of an idle disk. The file of each must
/// also prove the stamp that is returned with it, which is 0 if any file will do.
[[nodiscard]] std::vector<replica> idle_suppliers(const decision& d, node_id self, block_id block,
                                                  repair fix);

/// What the in-sync replicas have in one block at one instant.
struct block_versions {
  struct version {
    node_id node;
    block_sum sum = unreadable_sum;
    block_sum required = 0;  // by its own change map; 0: unknown
  };
  block_id block;
  std::vector<version> all;  // the local one first
  block_sum doubted = 0;     // a stored checksum that is not certain, and that the local one lacks

  /// Takes the stored checksum that the local version lacks.
  void expect(expectation stored) {
    (stored.is_certain ? all.front().required : doubted) = stored.sum;
  }
};

struct verdict {
  enum class basis : std::uint8_t {
    checksum,
    agreement,  // all that can read the block have the same
    record,     // an earlier verification has named the damaged replica
    majority,
    choice,     // of the user
    ambiguous,  // there is evidence, but not enough
    lost,       // all versions are known to be damaged
    none,
  };
  basis by = basis::none;
  block_sum good = 0;  // 0: unknown

  friend bool operator==(const verdict&, const verdict&) = default;
};

/// Uses the checksums, then the user's choice, then the recorded verdict, then the majority.
[[nodiscard]] verdict judge(const block_versions& seen, const decision& d);

/// What a resynchronisation does with a block that differs.
enum class treatment : std::uint8_t { overwrite, save, leave };

/// `seen` has the source's checksum first. `stored` is the source's. `has_all_writes` says that the
/// target lacks no acknowledged write to the block.
[[nodiscard]] treatment treatment_of(const decision& d, const difference& seen, expectation stored,
                                     bool has_all_writes) noexcept;

/// Returns true if the target's version of a block may be the only good one, whatever a comparison
/// has shown, so that a copy must save it. `is_overruled` says that a repair has listed all the
/// blocks in which the target differs.
[[nodiscard]] bool may_be_only_good_version(const decision& d, block_id block,
                                            bool is_source_damaged, bool is_overruled) noexcept;

/// What a copy has found in its source.
struct source_flaws {
  std::map<std::uint64_t, difference> damage;  // by anomaly::range; not repaired
  std::uint64_t repaired = 0;
  bool has_more = false;  // than differences_max
  bool has_doubts = false;

  /// Returns the block's repair if this has added it to `damage`.
  std::optional<repair> add(const anomaly& found, block_id block);
  /// Damage without a good version is copied as it is. But a complete replica is worth more than
  /// the copy of a drive that fails everywhere.
  [[nodiscard]] bool allows_copy(bool is_target_complete) const noexcept {
    return !has_more || !is_target_complete;
  }
  /// Reports the damage for both replicas, because the target has been sent it.
  void report(node_id source, node_id target, proposal& to) const;
};

/// Returns true if the cluster has recorded damage in that replica's block.
[[nodiscard]] bool is_recorded_as_damaged(const decision& d, block_id block, node_id node) noexcept;

}  // namespace blixard::replication
