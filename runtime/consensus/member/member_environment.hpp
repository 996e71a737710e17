// What a member of the cluster asks of the node around it: its clock, its disk, its state machine,
// the way to others. A running node answers with messages to its actors (actors/raft/raft.hpp), the
// simulation with events of its own (tests/sim/driver/driver.hpp). Nothing here waits, and nothing
// here calls the member back before it returns.
#pragma once

#include <cstdint>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "runtime/consensus/member/envelopes.hpp"

namespace blixard::consensus {

/// What has happened, for metrics, the log and traces: nothing else depends on it. What happens
/// with every command or message stands before what is worth a word.
enum class fact : std::uint8_t {
  // Of commands and reads
  payload_copied,
  committed,       // a: how long after it was accepted here, in ns
  refused,         // surely not applied
  outcome_lost,    // nobody knows whether it is applied
  reads_by_lease,  // a: how many
  reads_by_round,  // a: how many
  round_begins,    // a: its context
  round_ends,      // a: its context, b: the index that it confirmed
  // Of messages
  invalid_frame,
  waits_for_disk,
  entries_encoded,  // a: how many
  leader_heard,     // a: how long after the last time, in ns
  // Of this node
  campaigns,
  leads,          // a: the term, b: where a copy of all voters' copies ended; 0: as ever
  leads_no_more,  // a: the term
  repaired,       // a: up to which entry, b: 1 if it was an older copy
  beyond_repair,  // too many logs are damaged or older copies, b: 1 if this one is a copy
  // Of snapshots
  snapshot_taken,
  snapshot_installed,
  snapshot_begins,   // to `who`, a: its index, b: its bytes
  snapshot_resumes,  // to `who`, a: bytes that are there, b: of how many
  chunk_sent,        // to `who`, a: its bytes
  snapshot_ends,     // to `who`, a: 1 if it is there
  // Of others
  votes,          // `who` has caught up, and becomes a voter
  votes_no_more,  // `who` becomes a learner: others vote
  node_down,      // the lease of `who` has ended, a: its incarnation, b: 1 for a member
};

class member_environment {
 public:
  [[nodiscard]] virtual std::uint64_t now_ns() const = 0;
  /// Goes on while the machine sleeps.
  [[nodiscard]] virtual std::uint64_t boottime_ns() const = 0;
  /// For people: nothing is decided by it.
  [[nodiscard]] virtual std::int64_t unix_ms() const = 0;
  /// Call member::flush() soon, once for all that has arrived by then.
  virtual void flush_soon() = 0;

  // --- the disk
  /// Write in order; then member::persisted().
  virtual void persist(persist_request&& request) = 0;
  /// A durable snapshot covers the entries up to `through`.
  virtual void compact(log_index through) = 0;
  /// Promises nothing.
  virtual void keep(keep_chunk&& chunk) = 0;
  /// What a damaged log had lost is back and durable.
  virtual void forget_damage() = 0;

  // --- the state machine
  /// Apply in order; then member::applied().
  virtual void apply(committed&& batch) = 0;
  virtual void install(const snapshot& s) = 0;
  /// Its reads come behind what was handed out before them.
  virtual void read(ready_reads&& r) = 0;
  /// Take a snapshot, store it; then member::snapshot_stored().
  virtual void take_snapshot(const conf_state& conf) = 0;
  /// Where a stored one lies, for a person.
  [[nodiscard]] virtual std::string describe(const snapshot& s) const = 0;

  // --- others
  virtual void send(to_peers&& frames) = 0;
  /// `asked` may run VMs for so long from when it asked; 0: its state is not one that may.
  virtual void grant(const lease_request& asked, std::uint64_t lease_ns) = 0;
  /// Peers that are connected; where nobody knows yet, everybody.
  [[nodiscard]] virtual bool is_there(node_id id) const = 0;
  /// Who is at this address now; 0: nobody. An error: nobody can be.
  [[nodiscard]] virtual tl::expected<node_id, error> who_is_at(
      const std::string& address) const = 0;
  /// Which rules the cluster follows (runtime/state/core/level.hpp).
  [[nodiscard]] virtual std::uint32_t level() const = 0;

  // --- whoever asked
  virtual void refuse(const origin& to, const error& why) = 0;
  virtual void done(const origin& to, const std::string& message) = 0;
  /// This node is not the one that can answer it: find out who is.
  virtual void route(const origin& from, frame_ptr frame) = 0;

  // --- what becomes of this node
  virtual void leader_changed(node_id leader, blixard::term term) = 0;
  /// The configuration has changed, or who answers, or what this node can do.
  virtual void view_changed() = 0;
  virtual void note(fact what, node_id who, std::uint64_t a, std::uint64_t b) = 0;
  /// The process must not go on; `code` is its exit code (runtime/base/config/config.hpp).
  virtual void end(int code, const std::string& why) = 0;

 protected:
  member_environment() = default;
  member_environment(const member_environment&) = default;
  member_environment& operator=(const member_environment&) = default;
  ~member_environment() = default;
};

}  // namespace blixard::consensus
