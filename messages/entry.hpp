// The data that Raft replicates and persists: entries, hard state, configuration and snapshot.
//
// These types are shared by the Raft core, the WAL, the state machine and the simulator.
// `entry::data` is a slice of the buffer that the command arrived in, so copying an entry copies a
// counted reference, never the payload.
#pragma once

#include <algorithm>
#include <cstdint>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/ids.hpp"

namespace blixard {

enum class entry_kind : std::uint8_t { normal = 0, conf = 1 };

/// One entry of the replicated log (Raft section 5.3). `data` is an encoded pb::Command, or for
/// conf entries a pb::ConfChange; empty for the entry that a new leader appends.
struct entry {
  blixard::term term;
  log_index index;
  entry_kind kind = entry_kind::normal;
  slice data;

  friend bool operator==(const entry&, const entry&) = default;
};

/// Clears a list of entries. Consecutive entries that share a buffer need only one atomic
/// decrement.
void dispose(auto& entries) noexcept {
  refcount_batch<&buffer::release> dropped;
  for (entry& e : entries) dropped.add(e.data.detach());
  entries.clear();
}

/// Must be durable before the node sends anything that depends on it ("persistent state" in the
/// Raft paper). `commit` is only a hint: it may be lost, but is never wrong.
struct hard_state {
  blixard::term term;
  node_id vote;
  log_index commit;
  /// Set on a node whose disk was restored from an older backup
  /// (runtime/consensus/raft/core_restored_disk.cpp): the node votes only for logs that end in this
  /// term or a later one. 0 if the disk was never restored or has been repaired.
  blixard::term floor{};

  friend bool operator==(const hard_state&, const hard_state&) = default;
};

/// The hard_state::floor of a restored node that has not voted since the restore.
inline constexpr term no_floor{UINT64_MAX};

/// A Raft configuration (thesis section 4.3). `outgoing` is non-empty during joint consensus. All
/// lists are sorted. `witnesses` are voters that store the terms of entries but not their data. A
/// witness's id stays in that list after removal, because it could never become a voter with data.
struct conf_state {
  std::vector<node_id> voters;
  std::vector<node_id> outgoing;
  std::vector<node_id> learners;
  std::vector<node_id> learners_next;
  bool auto_leave = false;
  std::vector<node_id> witnesses{};

  [[nodiscard]] bool joint() const noexcept { return !outgoing.empty(); }
  [[nodiscard]] bool is_voter(node_id id) const noexcept {
    return std::ranges::find(voters, id) != voters.end() ||
           std::ranges::find(outgoing, id) != outgoing.end();
  }
  [[nodiscard]] bool is_witness(node_id id) const noexcept {
    return std::ranges::find(witnesses, id) != witnesses.end();
  }
  [[nodiscard]] bool contains(node_id id) const noexcept {
    return is_voter(id) || std::ranges::find(learners, id) != learners.end() ||
           std::ranges::find(learners_next, id) != learners_next.end();
  }
  friend bool operator==(const conf_state&, const conf_state&) = default;
};

/// The state up to and including `index`. `data` is a sequence of pb::SnapshotRecord, or empty if
/// there is no snapshot.
struct snapshot {
  log_index index;
  blixard::term term;
  conf_state conf;
  slice data;

  [[nodiscard]] bool empty() const noexcept { return index == log_index{}; }
  friend bool operator==(const snapshot&, const snapshot&) = default;
};

}  // namespace blixard
