// Checks Raft's safety properties (Raft paper, figure 3) and the invariants that depend on them
// after every step of a node. The checker sees all nodes, changes none of them, and throws
// `failure` on a violation.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "messages/entry.hpp"
#include "runtime/consensus/raft/core.hpp"
#include "runtime/consensus/storage/store.hpp"
#include "runtime/state/core/hash.hpp"
#include "runtime/state/rules/cluster/recovery.hpp"
#include "tests/sim/failure.hpp"

namespace blixard::sim {

/// Maps a log index to a position in a vector. A recovered cluster continues at a much higher index
/// than its predecessor, but within one cluster the offsets are small.
[[nodiscard]] constexpr std::size_t place_of(log_index index) noexcept {
  return index.value() % state::recovery_step;
}
/// The inverse of place_of(). `of` is any index of the same cluster.
[[nodiscard]] constexpr log_index index_at(std::size_t place, log_index of) noexcept {
  return log_index{of.value() - place_of(of) + place};
}

/// The driver's record of what a node has synced to disk. All of it must survive any crash.
struct durable_log {
  hard_state hard;
  log_index snap;           // everything up to this index is in a snapshot
  std::vector<term> terms;  // by place_of(index); 0 if there is no entry
  /// `terms` before the disk was damaged; those entries were still acknowledged
  std::vector<term> lost;
  log_index lost_snap;
  /// Unsynced writes may have overwritten `terms`: the entries from `touched` on, or all entries if
  /// the peer's snapshot at `replaced_by` has reached the disk.
  log_index touched{UINT64_MAX};
  log_index replaced_by{UINT64_MAX};

  /// Records that the disk and all its contents were lost.
  void disk_lost();
  /// Records that the disk is damaged. Its former entries still count as acknowledged.
  void remember_lost();
  [[nodiscard]] log_index last() const noexcept;
  /// Adds an entry, replacing all entries from its index on.
  void add(const entry& e);
  [[nodiscard]] bool has(log_index index, term t) const noexcept;
  [[nodiscard]] bool had(log_index index, term t) const noexcept;
  /// touch() is called before a batch is written; untouched() and take() after it is synced.
  void touch(const storage::persist_batch& batch);
  void untouched() noexcept { touched = replaced_by = log_index{UINT64_MAX}; }
  void take(const storage::persist_batch& batch);
  void take_snapshot(const snapshot& snap);
};

/// The fields of a Raft message that can bind its sender.
struct promise {
  raft::message_type type = raft::message_type::vote;
  node_id from;
  node_id to;
  blixard::term term;
  bool reject = false;
};

class checker {
 public:
  /// Returns a node's durable log, or null if there is no such node.
  using durable_of = std::function<const durable_log*(node_id)>;
  explicit checker(durable_of durable) : durable_(std::move(durable)) {}

  /// Called after each input to a node's Raft core. Checks Election Safety, Leader Append-Only and
  /// Leader Completeness, that terms and commit indexes never decrease, and that every entry a
  /// leader commits is durable on a quorum of each half of the configuration.
  void after_step(const raft::core& core);
  /// Checks Log Matching for an entry that is appended to a log, including the previous entry's
  /// term.
  void entry_written(const raft::core& core, const entry& e);
  /// Checks State Machine Safety for an entry that a node is about to apply.
  void committed(const raft::core& core, const entry& e);
  /// The highest commit index on any node. A read that starts now must see at least this index.
  [[nodiscard]] log_index newest_commit() const noexcept { return newest_commit_; }
  void read_confirmed(node_id id, log_index index, log_index needed) const;
  /// Called for a message that has left a node. Votes and acknowledgements are binding: a node
  /// votes once per term and never returns to an earlier term, even after a restart.
  void released(const promise& m);
  /// Checks that a restarted node has found everything that was durable. `corrupted` means that the
  /// disk has corrupted its contents; the log may then be damaged, but recovery must report it.
  void recovered(node_id id, const storage::recovery& found, const durable_log& durable,
                 bool corrupted);
  /// Checks that nodes at the same index have the same state.
  void applied(node_id id, log_index index, state::hash128 digest);

  [[nodiscard]] bool is_committed(log_index index, term t) const;
  /// Called when a node's process starts, with a new Raft core.
  void started(node_id id) { known(id).seen = {}; }
  /// Marks a node as a witness, which stores the terms of entries but not their data.
  void is_witness(node_id id) { witnesses_.insert(id); }
  /// Forgets a node's votes and acknowledgements, because the node has lost them with its disk.
  void disk_lost(node_id id);
  /// The number of entries that leaders have committed so far.
  [[nodiscard]] std::uint64_t commits() const noexcept { return commits_; }

 private:
  struct known_entry {
    blixard::term term;
    std::uint64_t hash = 0;  // 0 if only witnesses have stored the entry so far
    blixard::term before;
  };
  struct known_commit {
    term entry_term;         // 0 if no entry is committed at this index
    std::uint64_t hash = 0;  // 0 if only witnesses have committed it so far
    // The term of the first node seen to commit the entry; an upper bound on the real term.
    term committed_in;
  };
  struct led_log {
    blixard::term term;
    log_index last;
    blixard::term last_term;
    log_index commit;
  };
  struct seen_core {
    blixard::term term;
    log_index commit;
  };

  /// Hashes an entry as this node stores it. Returns 0 for a witness, which has no data.
  [[nodiscard]] std::uint64_t content_of(node_id id, const entry& e) const;
  void check_monotone(const raft::core& core);
  void check_leader(const raft::core& leader);
  void check_complete(const raft::core& leader) const;
  void check_durable(const raft::core& leader, log_index index) const;
  void check_data(const raft::core& leader, log_index index) const;

  durable_of durable_;
  struct node_info {
    seen_core seen;
    term released;  // the latest term in which it sent a vote or acknowledgement
    led_log led;    // its log as leader; term 0 if it is not the leader
  };
  node_info& known(node_id id) {
    if (nodes_.size() <= id.value()) nodes_.resize(id.value() + 1);
    return nodes_[id.value()];
  }
  std::vector<node_info> nodes_;  // by id
  log_index newest_commit_;
  std::uint64_t commits_ = 0;
  std::map<term, node_id> leaders_;
  /// Returns the element for an index, growing the vector if needed. Vectors suit because logs are
  /// short and lookups are frequent.
  template <class T>
  static T& known_at(std::vector<T>& all, log_index index) {
    const auto place = place_of(index);
    if (all.size() <= place) all.resize(place + 1);
    return all[place];
  }
  // The three vectors below are indexed by place_of(index).
  std::vector<std::vector<known_entry>> entries_;  // one per term
  std::vector<known_commit> committed_;
  std::map<std::pair<node_id, term>, node_id> votes_;
  std::vector<std::optional<state::hash128>> digests_;
  std::set<node_id> witnesses_;
};

/// FNV-1a over an entry's kind and bytes.
[[nodiscard]] std::uint64_t hash_of(const entry& e) noexcept;

}  // namespace blixard::sim
