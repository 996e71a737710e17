// Sessions: a command that a client repeats is answered with its first result, and another command
// under the same sequence is not taken for it.
//
// Per client the answers of its last commands are remembered by sequence, and the `floor`: up to
// there answers have been forgotten. A sequence above the floor that is not remembered is new, so
// that commands of one client may arrive in any order within the window.
//
//        forgotten | remembered or new
//     ─────────────┴───●──●─────●──●────►  seq
//                floor
//
// Bounded four ways (limits.hpp, byte_limits.hpp): answers per client, answers in all, their bytes,
// clients; the oldest by log index go first, so that every node forgets the same. Of a client that
// was forgotten whole its highest sequence is known for another 100,000 clients: up to there it is
// told that nobody knows, above it begins anew. After that it is new.
//
// In a cluster that first releases are members of (level 0) nothing is known of what was asked, nor
// of clients that were forgotten: their digests have no such thing.
#pragma once

#include <compare>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "messages/ids.hpp"
#include "runtime/state/core/cow_tree.hpp"
#include "runtime/state/core/hash.hpp"
#include "runtime/state/tables/table.hpp"

namespace blixard::state {

struct session_bounds {
  std::size_t clients = 0;
  std::size_t results = 0;          // over all clients
  std::size_t window = 0;           // per client
  std::size_t bytes = SIZE_MAX;     // of all answers; the latest one always stays
  std::size_t forgotten = 100'000;  // clients of which the highest sequence is known
};

/// A client that is remembered. `client` is shared with its results.
struct session {
  std::shared_ptr<const std::string> client;
  std::uint64_t floor = 0;
  std::uint64_t last_index = 0;  // log index of the client's last command
  std::uint32_t results = 0;
};

/// An answer that is remembered.
struct session_result {
  std::shared_ptr<const std::string> client;
  std::uint64_t seq = 0;
  std::uint64_t index = 0;                    // log index of the command
  std::shared_ptr<const std::string> answer;  // encoded pb::Answer
  std::uint64_t command = 0;                  // fingerprint of what was asked; 0: not known
  std::shared_ptr<const std::string> words;   // an encoded pb::Answer with its texts; null: none
  std::uint64_t who = 0;                      // hash of the name that asked; 0: not known
};

/// What stays of a client that was forgotten.
struct former_client {
  std::uint64_t name = 0;        // its hash
  std::uint64_t seq = 0;         // the highest that it used
  std::uint64_t last_index = 0;  // log index of its last command
};

struct former_order {
  using key_type = std::uint64_t;
  static std::uint64_t key_of(const former_client& c) noexcept { return c.name; }
  static std::strong_ordering compare(std::uint64_t a, std::uint64_t b) noexcept { return a <=> b; }
};

/// What makes two commands of one client the same: a hash of an entry's fields without its time and
/// without what nodes add to it, which a repetition may bring along differently. Never 0.
[[nodiscard]] std::uint64_t fingerprint(std::string_view command);

struct session_order {
  using key_type = std::string;
  static std::string_view key_of(const session& s) noexcept { return *s.client; }
  static std::strong_ordering compare(std::string_view a, std::string_view b) noexcept {
    return a.compare(b) <=> 0;
  }
};

struct result_order {
  struct probe {
    std::string_view client;
    std::uint64_t seq = 0;
    friend std::strong_ordering operator<=>(const probe&, const probe&) = default;
  };
  struct key_type {
    std::string client;
    std::uint64_t seq = 0;

    key_type() = default;
    explicit key_type(probe p) : client(p.client), seq(p.seq) {}
  };
  static probe key_of(const session_result& r) noexcept { return {*r.client, r.seq}; }
  static std::strong_ordering compare(probe a, probe b) noexcept { return a <=> b; }
  static std::strong_ordering compare(probe a, const key_type& b) noexcept {
    return a <=> probe{b.client, b.seq};
  }
};

using session_tree = cow_tree<session, session_order>;
using result_tree = cow_tree<session_result, result_order>;
using former_tree = cow_tree<former_client, former_order>;

/// All of it at one moment.
struct session_copy {
  session_tree clients;
  result_tree results;
  former_tree former;

  void write(record_writer& out) const;
  void let_go(const std::function<void()>& between);
};

class session_table {
 public:
  session_table();  // with the bounds of limits.hpp
  explicit session_table(session_bounds bounds) : bounds_(bounds) {}

  enum class verdict : std::uint8_t { fresh, repeated, another, forgotten };
  struct looked_up {
    verdict what = verdict::fresh;
    std::shared_ptr<const std::string> answer;  // of repeated
    std::shared_ptr<const std::string> words;   // the same
    std::uint64_t floor = 0;                    // of forgotten
  };
  /// What is known of a command before it is executed. `command`: its fingerprint; 0: not known.
  /// `who`: as session_result's; that of another name is another command.
  [[nodiscard]] looked_up look_up(std::string_view client, std::uint64_t seq,
                                  std::uint64_t command = 0, std::uint64_t who = 0) const;

  /// Remembers the answer of a fresh command and forgets the oldest beyond the bounds; without a
  /// fingerprint, whole. `words` are no part of the state: members may have different ones.
  void remember(std::string_view client, std::uint64_t seq, std::uint64_t index, std::string answer,
                std::uint64_t command = 0, std::string words = {}, std::uint64_t who = 0);
  /// A repeated or forgotten command of the client: it counts as recently used.
  void touch(std::string_view client, std::uint64_t index);

  [[nodiscard]] const session_tree& clients() const noexcept { return clients_; }
  [[nodiscard]] const result_tree& results() const noexcept { return results_; }
  [[nodiscard]] const former_tree& former() const noexcept { return former_; }

  // What every table has (table.hpp). Clients have to be restored before their answers.
  using copy = session_copy;
  [[nodiscard]] copy frozen() const { return {clients_, results_, former_}; }
  [[nodiscard]] restored restore(const pb::SnapshotRecord& record);
  [[nodiscard]] hash128 sum() const noexcept { return sum_; }
  [[nodiscard]] hash128 sum_from_scratch() const;
  [[nodiscard]] std::uint64_t stored_bytes() const noexcept {
    return 0;
  }  // it has bounds of its own
  [[nodiscard]] static std::vector<const rule_set*> rule_sets() { return {}; }

 private:
  bool restore_session(std::string_view client, std::uint64_t floor, std::uint64_t last_index);
  bool restore_result(const pb::SessionState& stored);
  bool restore_former(const former_client& c);
  [[nodiscard]] static hash128 hash(const session& s);
  [[nodiscard]] static hash128 hash(const session_result& r);
  [[nodiscard]] static hash128 hash(const former_client& c);
  void replace(const session& old, session now);
  void forget_result(result_order::probe which);
  void forget_oldest_client(bool keep_seq);
  void forget_former(std::uint64_t name);
  void enforce_window(std::string_view client);

  session_bounds bounds_;
  session_tree clients_;
  result_tree results_;
  // By log index, which names at most one command each: who goes first.
  std::map<std::uint64_t, std::shared_ptr<const std::string>> clients_by_age_;
  struct aged_result {
    std::shared_ptr<const std::string> client;
    std::uint64_t seq;
  };
  std::map<std::uint64_t, aged_result> results_by_age_;
  former_tree former_;
  std::map<std::uint64_t, std::uint64_t> former_by_age_;  // names by last_index
  hash128 sum_;
  std::uint64_t answer_bytes_ = 0;
};

}  // namespace blixard::state
