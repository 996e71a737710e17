// The services that a member needs from its node: the clock, disk, state machine and network. A
// running node implements them with messages to its actors (actors/raft/raft.hpp), and the
// simulator with simulated events (tests/sim/driver/driver.hpp). No function here may block or call
// back into the member before it returns.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "runtime/consensus/member/envelopes.hpp"
#include "runtime/consensus/member/running_clock.hpp"

namespace blixard::state {
struct inventory;
}

namespace blixard::consensus {

/// Events for metrics, the log and traces; no behavior depends on them. `who`, `a` and `b` are the
/// arguments of note(). Frequent events (per command or message) are listed before those that are
/// worth logging.
enum class member_event : std::uint8_t {
  // Commands and reads
  payload_copied,
  committed,            // a: ns since the request was accepted here, b: its operations
  refused,              // definitely not applied; a: number of operations
  outcome_lost,         // may or may not have been applied; a: number of operations
  reads_by_lease,       // a: number of reads
  reads_by_round,       // a: number of reads
  read_round_started,   // a: the round's context
  read_round_finished,  // a: the round's context, b: the confirmed index
  // Messages
  invalid_frame,
  waits_for_disk,
  entries_encoded,   // a: number of entries
  leader_contacted,  // a: ns since the leader's previous message
  // This node
  campaigns,
  leads,          // a: the term, b: the last restored index if all voters were restored, else 0
  steps_down,     // a: the term
  repaired,       // a: last repaired index, b: 1 if the disk was restored from a backup
  beyond_repair,  // too many logs are damaged or restored; b: 1 if this one is restored
  // Snapshots
  snapshot_taken,
  snapshot_installed,
  snapshot_started,   // to `who`; a: index, b: size in bytes
  snapshot_resumes,   // to `who`; a: bytes already received, b: total bytes
  chunk_sent,         // to `who`; a: size in bytes
  snapshot_finished,  // to `who`; a: 1 on success
  // Other members
  votes,       // `who` has caught up and becomes a voter
  demoted,     // `who` is demoted to a learner
  node_down,   // the lease of `who` expired; a: its incarnation, b: 1 if it is a member
  hands_over,  // to `who`, because this leader cannot reach node a; 0: its clock is wrong
};

class member_environment {
 public:
  [[nodiscard]] virtual std::uint64_t now_ns() const = 0;
  /// Returns a time that keeps advancing while the host is suspended.
  [[nodiscard]] virtual std::uint64_t boottime_ns() const = 0;
  /// Returns the time that drives the running clock.
  [[nodiscard]] virtual std::int64_t uptime_ms() const = 0;
  /// Returns the cluster's time, as far as this node knows it.
  [[nodiscard]] virtual std::int64_t unix_ms() const = 0;
  [[nodiscard]] virtual clock_report host_clock() const = 0;
  /// Returns the running clock of the last lease grant.
  [[nodiscard]] virtual running_clock known_clock() const = 0;
  /// Schedules one call of member::flush() for all input that arrives until then.
  virtual void flush_soon() = 0;

  // --- the disk
  /// Writes the requests in order, and then calls member::persisted().
  virtual void persist(persist_request&& request) = 0;
  /// Compacts the log on disk. A durable snapshot covers the entries up to `through`.
  virtual void compact(log_index through) = 0;
  /// Stores a chunk of an incoming snapshot, on a best-effort basis.
  virtual void keep(incoming_chunk&& chunk) = 0;
  /// Clears the store's damage record, because the lost entries are durable again.
  virtual void clear_damage_record() = 0;

  // --- the state machine
  /// Applies the batches in order, and then calls member::applied().
  virtual void apply(committed&& batch) = 0;
  virtual void install(const snapshot& s) = 0;
  /// Evaluates the reads after all batches that were passed to apply() earlier.
  virtual void read(ready_reads&& r) = 0;
  /// Takes and stores a snapshot, and then calls member::snapshot_stored().
  virtual void take_snapshot(const conf_state& conf) = 0;
  /// Returns the location of a stored snapshot as human-readable text.
  [[nodiscard]] virtual std::string describe(const snapshot& s) const = 0;

  // --- other nodes
  virtual void send(to_peers&& frames) = 0;
  /// Grants a lease of `lease_ns`, counted from the time of the request. 0 means that the node's
  /// state does not allow it to run VMs.
  virtual void grant(const lease_request& asked, std::uint64_t lease_ns) = 0;
  /// Returns true if the peer is connected, or if no connection information is available yet.
  [[nodiscard]] virtual bool is_present(node_id id) const = 0;
  /// Returns the node that currently has this address, or 0 if there is none. Returns an error if
  /// the address is not usable.
  [[nodiscard]] virtual tl::expected<node_id, error> who_is_at(
      const std::string& address) const = 0;
  /// Returns the cluster's feature level (runtime/state/core/level.hpp).
  [[nodiscard]] virtual std::uint32_t level() const = 0;
  /// Returns the nodes and their load, which may lag behind the log. Null at first.
  [[nodiscard]] virtual std::shared_ptr<const state::inventory> inventory() const = 0;

  // --- responses to callers
  virtual void refuse(const origin& to, const error& why) = 0;
  virtual void done(const origin& to, const std::string& message) = 0;
  /// Routes a request that this node cannot serve to a node that can.
  virtual void route(const origin& from, frame_ptr frame) = 0;

  // --- notifications about this node
  virtual void leader_changed(node_id leader, blixard::term term) = 0;
  /// Called when the configuration, the set of responsive peers or this node's condition has
  /// changed.
  virtual void view_changed() = 0;
  virtual void note(member_event what, node_id who, std::uint64_t a, std::uint64_t b) = 0;
  /// Terminates the process with exit code `code` (runtime/base/config/config.hpp).
  virtual void end(int code, const std::string& why) = 0;

 protected:
  member_environment() = default;
  member_environment(const member_environment&) = default;
  member_environment& operator=(const member_environment&) = default;
  ~member_environment() = default;
};

}  // namespace blixard::consensus
