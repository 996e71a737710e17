// Audit notes record actions that would otherwise leave no trace in the Raft log: sensitive reads,
// and requests that the authenticator rejects.
//
//   read or rejection ──► note ──► audit_notes ──► Command.event_note ──► event stream
//
// Identical notes are recorded at most once an hour. Notes are proposed one at a time and retried
// until they are committed.
//
// No request waits for its note, because auditing must not be able to stall the cluster. As a
// result, a node that exits loses its queued notes, and a note whose answer was lost may be
// recorded twice.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <unordered_set>
#include <utility>

#include "messages/buffer.hpp"
#include "messages/errc.hpp"
#include "messages/frame.hpp"
#include "messages/ids.hpp"

namespace blixard::pb {
class AdminRequest;
class Command;
class Event;
class Query;
class Who;
}  // namespace blixard::pb

namespace blixard::actors {

/// Request ids for local requests that have no reply address. `audit_note_request_id` passes a note
/// (a pb::Event in the body) to the router, and `audit_proposal_request_id` is the router's
/// proposal of that note.
inline constexpr request_id audit_note_request_id{1};
inline constexpr request_id audit_proposal_request_id{2};

/// Returns true and fills `note` if the query must be audited. `node` is the node that executes the
/// query.
[[nodiscard]] bool describe(const pb::Query& q, node_id node, pb::Event& note);
[[nodiscard]] pb::Event note_of(const pb::AdminRequest& request, const pb::Who& who);
[[nodiscard]] pb::Event note_of_keys(const pb::Who& who);

/// The queue of notes that have not been committed yet. Pure: the router passes in the time and
/// proposes the commands.
class audit_notes {
 public:
  static constexpr std::uint64_t repeat_after_ns = 3'600'000'000'000;
  static constexpr std::uint64_t retry_after_ns = 1'000'000'000;
  static constexpr std::size_t waiting_max = 1024;
  /// Beyond this many remembered notes, the oldest may be recorded again early.
  static constexpr std::size_t remembered_max = 16'384;

  /// Queues a note. Returns false if the queue is full. Rejected requests are deduplicated
  /// regardless of their object; otherwise a user without permissions could flood the log.
  bool offer(const pb::Event& note, std::uint64_t now_ns, std::int64_t unix_ms);
  /// Queues any command, unless one with the same key was queued within the last hour.
  bool offer(std::string key, const pb::Command& command, std::uint64_t now_ns);
  /// Returns the next command to propose, or nullopt if there is none or one is in flight.
  [[nodiscard]] std::optional<slice> next(std::uint64_t now_ns);
  void answered(bool is_committed, std::uint64_t now_ns);

 private:
  std::unordered_set<std::string> recent_keys_;
  /// the keys in recent_keys_, oldest first
  std::deque<std::pair<std::uint64_t, std::string>> recent_keys_by_time_;
  std::deque<slice> waiting_;
  bool is_in_flight_ = false;
  std::uint64_t not_before_ns_ = 0;
};

}  // namespace blixard::actors
