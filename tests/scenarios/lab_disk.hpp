// The disk of one raftlab node, as rule R3 of README.md describes it. Each write is a queue of
// small steps (snapshot, each entry, hard state), and a crash keeps any prefix of those steps. The
// oracle checks a node's messages against the durable contents of this disk.
#pragma once

#include <deque>
#include <map>
#include <string>

#include "apps/raftlab/json.hpp"

namespace blixard::raft::lab {

class lab_disk {
 public:
  /// `boot` is the snapshot to boot from, or null for an empty disk.
  explicit lab_disk(json boot = nullptr) : snapshot_(std::move(boot)) {}

  /// Queues the writes of a `ready` answer; nothing is durable yet. Does nothing if its seq is 0.
  void submit(const json& ready);
  /// Makes the oldest queued write durable and returns its seq. Precondition: !idle().
  std::uint64_t complete_one();
  [[nodiscard]] bool idle() const noexcept { return writing_.empty(); }
  /// The newest seq that was submitted.
  [[nodiscard]] std::uint64_t newest() const noexcept { return newest_; }
  /// True once everything up to `seq` is durable.
  [[nodiscard]] bool has(std::uint64_t seq) const noexcept {
    return writing_.empty() || seq < writing_.front().seq;
  }
  /// Simulates a power failure: the first `steps` queued steps reach the disk, and the rest are
  /// lost. A write without must_sync is lost entirely if `lose()` returns true.
  template <class Lose>
  void crash(std::uint64_t steps, const Lose& lose) {
    for (const write& w : writing_) {
      if (!w.must_sync && lose()) continue;
      for (const auto& s : w.steps)
        if (steps > 0) {
          --steps;
          apply(s);
        }
    }
    writing_.clear();
    newest_ = 0;
  }
  /// Stores a snapshot that the node took itself, and drops the entries that it covers.
  void store_snapshot(const json& snapshot) { apply({"snapshot", snapshot}); }

  /// Returns the disk in the format of the `new` request.
  [[nodiscard]] json to_json() const;
  [[nodiscard]] const json& snapshot() const noexcept { return snapshot_; }
  [[nodiscard]] std::uint64_t base() const;
  [[nodiscard]] std::uint64_t last() const;
  [[nodiscard]] std::uint64_t term() const noexcept { return hard_["term"]; }
  [[nodiscard]] std::uint64_t vote() const noexcept { return hard_["vote"]; }
  [[nodiscard]] std::uint64_t commit() const noexcept { return hard_["commit"]; }
  /// Returns the term of a durable entry. Returns 0 if the entry does not exist or lies before the
  /// snapshot's last entry.
  [[nodiscard]] std::uint64_t term_at(std::uint64_t index) const;

 private:
  using step = std::pair<std::string, json>;
  struct write {
    std::uint64_t seq = 0;
    bool must_sync = false;
    std::deque<step> steps;
  };

  void apply(const step& s);

  json hard_{{"term", 0}, {"vote", 0}, {"commit", 0}};
  json snapshot_;
  std::map<std::uint64_t, json> entries_;
  std::deque<write> writing_;
  std::uint64_t newest_ = 0;
};

}  // namespace blixard::raft::lab
