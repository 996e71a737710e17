// Which peers count.
//
// In a cluster with its own authority every host that ever was a member can sign itself any id. So
// a certificate says little: a peer counts with the key that the cluster has noted for its id, and
// until it is removed. With the users' own certificates no key is noted, and only removals count.
//
// What this node knows of that may be old: it was off, it replays its log, it has just joined, or
// it is a witness and has no state. So each note has the index of the log at which it was true, and
// the newest one wins, wherever it is from:
//
//   the node's own state ──────────┐
//   the answer to its admission ───┼──► notes ──► a file, for its next start
//   a member that counts, asked ───┘
//
// One member's answer is enough. It could claim to lead and rewrite this node's state, so a
// majority would protect from nothing; and a majority of the members that this node knew a year ago
// may be gone. An answer from an older state counts for nothing, however many give it.
//
// Limits: runtime/net/README.md, "Which peers count".
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "messages/ids.hpp"

namespace blixard::routing {

enum class peer_standing : std::uint8_t {
  stranger,  // no connection
  removed,   // may connect, to hear that
  member
};

class peer_keys {
 public:
  static constexpr std::size_t doubts_max = 64;
  static constexpr std::size_t asked_at_once = 2;  // members
  static constexpr std::uint64_t round_ns = 500'000'000;
  static constexpr std::uint64_t usual_timeout_ns = 10'000'000'000;

  struct note {
    std::string key;  // pb::Node.key; empty: none is noted
    bool removed = false;
    log_index as_of{};
  };
  using notes = std::map<node_id, note>;

  /// What has become different.
  struct updates {
    bool any = false;
    std::vector<node_id> replaced;  // their former keys count no more
  };
  struct question {
    node_id to;
    node_id about;
  };

  /// `timeout_ns`: see follows().
  explicit peer_keys(std::uint64_t timeout_ns = usual_timeout_ns) : timeout_ns_(timeout_ns) {}

  /// These were all nodes at that index; their own `as_of` is not looked at.
  updates hear_all(log_index index, notes all);
  /// The answer of a peer that is a member.
  updates hear(node_id about, note n);
  /// Each tick. 0: there is none.
  void leader_is(node_id leader, std::uint64_t now_ns) noexcept;

  [[nodiscard]] peer_standing standing_of(node_id id, std::string_view key) const;
  /// Whether Raft hears a removed peer all the same: while it leads, so that it can hand over. And
  /// with the users' own certificates after `timeout_ns` without a leader: the id may have joined
  /// again, with nobody left to say so.
  [[nodiscard]] bool follows(node_id removed, node_id leader) const noexcept;
  /// Null: nothing is known.
  [[nodiscard]] const note* find(node_id id) const;
  [[nodiscard]] const notes& all() const noexcept { return notes_; }

  /// Members are to be asked about that id. Of too many the lowest stay: ids are given in order,
  /// and whoever is refused comes again.
  void doubt(node_id id);
  [[nodiscard]] bool is_time_to_ask(std::uint64_t now_ns) const noexcept {
    return !doubts_.empty() && now_ns >= next_round_ns_;
  }
  /// Each doubt, to a few of these members; to others next time. The doubts are forgotten.
  [[nodiscard]] std::vector<question> ask(std::span<const node_id> connected, std::uint64_t now_ns);

  /// The file's text, and back. Nothing: it is damaged, or of another cluster.
  [[nodiscard]] std::string encode(cluster_id of) const;
  [[nodiscard]] static std::optional<peer_keys> decode(const std::string& text, cluster_id of);

 private:
  void put(node_id id, note n, updates& out);

  notes notes_;
  log_index whole_;        // whoever has no note was no member at this index
  bool has_keys_ = false;  // the cluster notes them
  std::set<node_id> doubts_;
  std::uint64_t next_round_ns_ = 0;
  std::size_t asked_ = 0;
  std::uint64_t timeout_ns_;
  std::optional<std::uint64_t> leaderless_since_ns_;
  bool is_out_of_timeout_ = false;
};

/// In the data directory.
inline constexpr const char* peer_keys_file = "/peer-keys";

}  // namespace blixard::routing
