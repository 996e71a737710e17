// A Raft protocol message, as the core produces and consumes it.
//
// The message is a plain struct with the fields of all message types. The comment on each field
// lists the types that use it. In memory, a message owns its entries, and each entry shares the
// bytes of its command (messages/entry.hpp). The wire form is pb::RaftMessage;
// runtime/consensus/raft/codec.hpp encodes and decodes it.
#pragma once

#include <cstdint>
#include <memory>
#include <string_view>
#include <vector>

#include "messages/entry.hpp"
#include "messages/ids.hpp"

namespace blixard::raft {

/// The values match pb::MessageType.
enum class message_type : std::uint8_t {
  vote = 0,            // RequestVote (Raft section 5.2)
  vote_resp = 1,       //
  prevote = 2,         // asks whether the peer would vote in `term` (thesis section 9.6)
  prevote_resp = 3,    //
  append = 4,          // AppendEntries (section 5.3)
  append_resp = 5,     //
  heartbeat = 6,       // liveness, commit index and read rounds; carries no entries
  heartbeat_resp = 7,  //
  snapshot = 8,        // InstallSnapshot (section 7); the transport splits it into chunks
  timeout_now = 9,     // leader transfer: campaign immediately (thesis section 3.10)
  propose = 10,        // a follower forwards proposals
  read_index = 11,     // a follower asks for a read index (thesis section 6.4)
  read_index_resp = 12,
  transfer = 13,  // a follower forwards a transfer request
};
inline constexpr int message_type_count = 14;

[[nodiscard]] std::string_view to_string(message_type type) noexcept;

/// Returns true for responses to messages that a node sent as candidate or leader.
[[nodiscard]] constexpr bool is_response(message_type type) noexcept {
  return type == message_type::vote_resp || type == message_type::prevote_resp ||
         type == message_type::append_resp || type == message_type::heartbeat_resp;
}

/// Returns true for vote and pre-vote requests.
[[nodiscard]] constexpr bool asks_for_vote(message_type type) noexcept {
  return type == message_type::vote || type == message_type::prevote;
}

/// Returns true for vote and pre-vote requests and their responses.
[[nodiscard]] constexpr bool is_vote_message(message_type type) noexcept {
  return asks_for_vote(type) || type == message_type::vote_resp ||
         type == message_type::prevote_resp;
}

struct message {
  message() = default;
  message(message_type what, node_id sender, node_id receiver) noexcept
      : type(what), from(sender), to(receiver) {}

  message_type type = message_type::vote;
  node_id from;
  node_id to;
  /// The sender's term. For prevote and its grant, the term that the node would campaign for. 0 for
  /// propose, read_index, read_index_resp and transfer, which are valid in any term.
  blixard::term term;
  /// - vote, prevote: the term of the sender's last entry
  /// - append: the term of the entry before `entries`
  /// - append_resp with reject: the term of the entry at `log_index`
  /// - vote_resp, prevote_resp: the term of the entry at `commit`
  blixard::term log_term;
  /// - vote, prevote: the index of the sender's last entry
  /// - append: the index of the entry before `entries`
  /// - append_resp with reject: a hint, the highest index at which the logs might still match
  /// - read_index_resp: the read index
  blixard::log_index log_index;
  blixard::log_index commit;  // append, heartbeat, vote_resp, prevote_resp
  /// - append_resp without reject: the log matches and is durable up to this index
  /// - append or heartbeat with `repair`: the leader's last index
  blixard::log_index match;
  blixard::log_index rejected;  // append_resp with reject: `log_index` of the rejected append
  /// - vote_resp, prevote_resp, append_resp: the request was rejected
  /// - snapshot: this message is the response to a chunk (runtime/consensus/raft/chunks.hpp)
  bool reject = false;
  bool force = false;  // vote, prevote: caused by a leader transfer; overrides leases
  /// - append: carries only a commit index and needs no response
  /// - snapshot with reject: the chunk was not contiguous with the data received so far
  bool notice = false;
  /// - heartbeat, heartbeat_resp: the leader's read round, or 0 for none
  /// - read_index, read_index_resp: the caller's context
  std::uint64_t context = 0;
  /// - read_index, read_index_resp: distinguishes retries with the same context; a response with 0
  ///   matches any of them
  /// - snapshot: identifies the content (snapshot_name::content)
  std::uint64_t nonce = 0;
  /// The sender's repair ID if it is recovering, otherwise 0. In append and heartbeat, the
  /// receiver's repair ID as last reported to the leader (core_repair.cpp).
  std::uint64_t repair = 0;
  /// The sender is recovering because its disk was restored from an older backup or snapshot
  /// (core_restored_disk.cpp).
  bool copy = false;
  std::uint32_t rank = 0;  // heartbeat_resp: config::election_rank
  /// heartbeat_resp, append_resp: supports the leader's lease reads. The sender promises not to
  /// vote for another candidate for at least this long after receiving the request. 0 means no
  /// promise.
  std::uint64_t promise_us = 0;
  node_id target;                                     // transfer
  std::vector<entry> entries;                         // append, propose
  std::shared_ptr<const blixard::snapshot> snapshot;  // snapshot
  /// Not part of the wire form. The message must not be sent before persisted(after); 0 means that
  /// it can be sent immediately.
  persist_seq after;
};

}  // namespace blixard::raft
