// Client sessions, which make commands idempotent. A repeated command gets its original answer, and
// a different command with the same sequence number is detected.
//
// For each client, the table stores the answers to its latest commands by sequence number, and a
// `floor` up to which answers have been forgotten. A sequence number above the floor that is not
// stored is new, so a client's commands may arrive in any order within the window.
//
//        forgotten | remembered or new
//     ─────────────┴───●──●─────●──●────►  seq
//                floor
//
// There are four limits (limits.hpp, byte_limits.hpp): answers per client, answers in total, their
// total size, and clients. The oldest by log index are evicted first, so every node evicts the same
// ones. The highest sequence number of an evicted client is kept until another 100,000 clients have
// been evicted. Until then, commands up to that number are answered as forgotten, and higher ones
// are new. After that, the client counts as new.
//
// At feature level 0, neither command fingerprints nor evicted clients are stored, because the
// first release does not have them in its digest.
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
  std::size_t results = 0;          // answers, over all clients
  std::size_t window = 0;           // answers per client
  std::size_t bytes = SIZE_MAX;     // total size of the answers; the latest is always kept
  std::size_t forgotten = 100'000;  // evicted clients whose highest sequence is kept
};

/// A remembered client. The `client` string is shared with its results.
struct session {
  std::shared_ptr<const std::string> client;
  std::uint64_t floor = 0;
  std::uint64_t last_index = 0;  // log index of the client's last command
  std::uint32_t results = 0;
};

/// A remembered answer.
struct session_result {
  std::shared_ptr<const std::string> client;
  std::uint64_t seq = 0;
  std::uint64_t index = 0;                    // log index of the command
  std::shared_ptr<const std::string> answer;  // encoded pb::Answer
  std::uint64_t command = 0;                  // the command's fingerprint; 0 if unknown
  std::shared_ptr<const std::string> texts;   // encoded pb::Answer with message and hint, or null
  std::uint64_t who = 0;                      // hash of the caller's name; 0 if unknown
};

/// The record that remains of an evicted client.
struct former_client {
  std::uint64_t name = 0;        // hash of the client's name
  std::uint64_t seq = 0;         // the highest sequence number that it used
  std::uint64_t last_index = 0;  // log index of its last command
};

struct former_order {
  using key_type = std::uint64_t;
  static std::uint64_t key_of(const former_client& c) noexcept { return c.name; }
  static std::strong_ordering compare(std::uint64_t a, std::uint64_t b) noexcept { return a <=> b; }
};

/// Returns a hash that identifies a command among a client's retries; never 0. It excludes the time
/// and the fields that nodes add, which may differ in a retry.
[[nodiscard]] std::uint64_t fingerprint(std::string_view command, bool may_have_stamp = false);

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

/// An immutable copy of the table.
struct session_copy {
  session_tree clients;
  result_tree results;
  former_tree former;

  void write(record_writer& out) const;
  void dispose(const std::function<void()>& between);
};

class session_table {
 public:
  session_table();  // uses the limits in limits.hpp
  explicit session_table(session_bounds bounds) : bounds_(bounds) {}

  enum class verdict : std::uint8_t { fresh, repeated, different_command, forgotten };
  struct lookup_result {
    verdict what = verdict::fresh;
    std::shared_ptr<const std::string> answer;  // set for `repeated`
    std::shared_ptr<const std::string> texts;   // set for `repeated`
    std::uint64_t floor = 0;                    // set for `forgotten`
  };
  /// Classifies a command before it is executed. `command` is its fingerprint and `who` is the hash
  /// of the caller's name; 0 means unknown. The same command from another caller counts as a
  /// different command.
  [[nodiscard]] lookup_result look_up(std::string_view client, std::uint64_t seq,
                                      std::uint64_t command = 0, std::uint64_t who = 0) const;

  /// Stores the answer to a new command, and evicts the oldest entries beyond the limits. Without a
  /// fingerprint (level 0), an evicted client leaves no record. `texts` is not part of the digest,
  /// so it may differ between members.
  void remember(std::string_view client, std::uint64_t seq, std::uint64_t index, std::string answer,
                std::uint64_t command = 0, std::string texts = {}, std::uint64_t who = 0);
  /// Marks the client as recently used, after a repeated or forgotten command.
  void touch(std::string_view client, std::uint64_t index);

  [[nodiscard]] const session_tree& clients() const noexcept { return clients_; }
  [[nodiscard]] const result_tree& results() const noexcept { return results_; }
  [[nodiscard]] const former_tree& former() const noexcept { return former_; }

  // The table interface (table.hpp). Clients must be restored before their answers.
  using copy = session_copy;
  [[nodiscard]] copy frozen() const { return {clients_, results_, former_}; }
  [[nodiscard]] restored restore(const pb::SnapshotRecord& record);
  [[nodiscard]] hash128 sum() const noexcept { return sum_; }
  [[nodiscard]] hash128 sum_from_scratch() const;
  [[nodiscard]] std::uint64_t stored_bytes() const noexcept {
    return 0;
  }  // sessions have separate limits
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
  // Eviction order, by log index. Each index belongs to at most one command.
  std::map<std::uint64_t, std::shared_ptr<const std::string>> clients_by_age_;
  struct aged_result {
    std::shared_ptr<const std::string> client;
    std::uint64_t seq;
  };
  std::map<std::uint64_t, aged_result> results_by_age_;
  former_tree former_;
  std::map<std::uint64_t, std::uint64_t> former_by_age_;  // name hashes by last_index
  hash128 sum_;
  std::uint64_t answer_bytes_ = 0;
};

}  // namespace blixard::state
