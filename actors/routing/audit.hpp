// Notes of what the log would not know: reads that matter, and what a door refuses by itself.
//
//   read, refusal ──► note ──► audit_notes ──► Command.event_note ──► the stream of events
//                                  └─ the same once an hour, one at a time, again until it is taken
//
// Nobody waits for a note: an audit that can stop the cluster is a fault of its own. So a node that
// ends loses those that it still has, and one whose answer was lost may be there twice.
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
class Event;
class Query;
class Who;
}  // namespace blixard::pb

namespace blixard::actors {

/// Of local requests that nobody is to be answered for: one that gives the router a note (its body
/// is a pb::Event), and the one by which the router proposes it.
inline constexpr request_id note_offered{1};
inline constexpr request_id note_proposed{2};

/// Whether the query is one that leaves a note, and which. `node`: that carries it out.
[[nodiscard]] bool describe(const pb::Query& q, node_id node, pb::Event& note);
[[nodiscard]] pb::Event note_of(const pb::AdminRequest& request, const pb::Who& who);
[[nodiscard]] pb::Event note_of_keys(const pb::Who& who);

/// Pure: the router brings the time, and proposes.
class audit_notes {
 public:
  static constexpr std::uint64_t again_after_ns = 3'600'000'000'000;
  static constexpr std::uint64_t retry_after_ns = 1'000'000'000;
  static constexpr std::size_t waiting_max = 1024;
  static constexpr std::size_t remembered_max = 16'384;  // beyond that the oldest may come again

  /// False: there is no room for it. Of what is refused the object does not count, or who has no
  /// rights could fill the log.
  bool offer(const pb::Event& note, std::uint64_t now_ns, std::int64_t unix_ms);
  /// The command to propose now; nothing: there is none, or one is under way.
  [[nodiscard]] std::optional<slice> next(std::uint64_t now_ns);
  void answered(bool is_taken, std::uint64_t now_ns);

 private:
  std::unordered_set<std::string> known_;
  std::deque<std::pair<std::uint64_t, std::string>> known_since_;  // the same, oldest first
  std::deque<slice> waiting_;
  bool is_under_way_ = false;
  std::uint64_t not_before_ns_ = 0;
};

}  // namespace blixard::actors
