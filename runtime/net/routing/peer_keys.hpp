// Decides which peers are accepted, from the public key recorded for each node ID.
//
// With the cluster's own CA, every host that has ever been a member has the CA key and can sign a
// certificate for any ID. A certificate therefore proves little: a peer is accepted only with the
// key that the cluster has recorded for its ID, and only until it is removed. With user-supplied
// certificates no keys are recorded, and only removals are checked.
//
// This node's records may be out of date: it may have been offline, be replaying its log, have just
// joined, or be a witness, which has no state. Each record therefore carries the log index at which
// it was valid, and the newest record wins, whatever its source:
//
//   the node's own state ────────────┐
//   the answer to its join request ──┼──► records ──► a file, for the next start
//   a query to an accepted member ───┘
//
// One member's answer is enough. That member could also claim to be the leader and rewrite this
// node's state, so requiring a majority would add no protection. Besides, a majority of the members
// that this node knew a year ago may no longer exist. An answer from an older state is ignored,
// however many members give it.
//
// For the limitations, see runtime/net/README.md, "Which peers count".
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

enum class peer_trust : std::uint8_t {
  unknown_peer,  // unknown ID or wrong key; may not connect
  removed,       // may connect, to learn that it was removed
  member
};

class peer_keys {
 public:
  static constexpr std::size_t lookups_max = 64;
  static constexpr std::size_t members_per_round = 2;  // members queried per round
  static constexpr std::uint64_t round_ns = 500'000'000;
  static constexpr std::uint64_t default_timeout_ns = 10'000'000'000;

  struct key_record {
    std::string key;  // pb::Node.key; empty if none is recorded
    bool removed = false;
    log_index as_of{};
  };
  using key_records = std::map<node_id, key_record>;

  /// The changes that an update caused.
  struct updates {
    bool any = false;
    std::vector<node_id> replaced;  // nodes whose previous keys are now invalid
  };
  struct key_lookup {
    node_id to;
    node_id about;
  };

  /// `timeout_ns` is how long the cluster must be without a leader before
  /// accepts_raft_messages_from() allows a removed peer.
  explicit peer_keys(std::uint64_t timeout_ns = default_timeout_ns) : timeout_ns_(timeout_ns) {}

  /// Applies the complete node list at log index `index`. The records' own `as_of` is ignored.
  updates apply_node_list(log_index index, key_records all);
  /// Applies a member's answer about one node.
  updates apply_record(node_id about, key_record n);
  /// Reports the current leader, or 0 if there is none. Call on every tick.
  void on_leader_changed(node_id leader, std::uint64_t now_ns) noexcept;

  [[nodiscard]] peer_trust trust_of(node_id id, std::string_view key) const;
  /// Returns true if Raft should accept messages from a removed peer. That is the case while the
  /// peer is still the leader, so that it can hand over. With user-supplied certificates, it is
  /// also the case after `timeout_ns` without a leader, because the ID may have rejoined and no
  /// other node may be left to report that.
  [[nodiscard]] bool accepts_raft_messages_from(node_id removed, node_id leader) const noexcept;
  /// Returns null if there is no record for this ID.
  [[nodiscard]] const key_record* find(node_id id) const;
  [[nodiscard]] const key_records& all() const noexcept { return records_; }

  /// Schedules a query to the members about this ID. Beyond lookups_max, the highest IDs are
  /// dropped: IDs are assigned in order, and a refused peer retries anyway.
  void schedule_lookup(node_id id);
  [[nodiscard]] bool is_lookup_due(std::uint64_t now_ns) const noexcept {
    return !pending_lookups_.empty() && now_ns >= next_round_ns_;
  }
  /// Returns a query for each pending ID to a few of the `connected` members, and clears the
  /// pending IDs. The next call picks other members.
  [[nodiscard]] std::vector<key_lookup> start_lookups(std::span<const node_id> connected,
                                                      std::uint64_t now_ns);

  /// Convert to and from the text of the file. `decode` returns nullopt if the text is damaged or
  /// belongs to another cluster.
  [[nodiscard]] std::string encode(cluster_id of) const;
  [[nodiscard]] static std::optional<peer_keys> decode(const std::string& text, cluster_id of);

 private:
  void put(node_id id, key_record n, updates& out);

  key_records records_;
  /// index of the last complete list; nodes without a record were not members then
  log_index list_index_;
  bool has_keys_ = false;  // the cluster records keys
  std::set<node_id> pending_lookups_;
  std::uint64_t next_round_ns_ = 0;
  std::size_t rounds_ = 0;
  std::uint64_t timeout_ns_;
  std::optional<std::uint64_t> leaderless_since_ns_;
  bool leader_timed_out_ = false;
};

/// The file's path relative to the data directory.
inline constexpr const char* peer_keys_file = "/peer-keys";

}  // namespace blixard::routing
