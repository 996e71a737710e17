// An in-process cluster of Raft cores for tests. It provides the driver that the core expects, a
// disk that keeps only synced data, a network controlled by the test, and a checker of Raft's
// safety properties.
//
// Nothing happens automatically: the test decides when a node's output is taken, when its disk is
// synced and which message is delivered. settle() repeats all three until there is no work left.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "runtime/consensus/raft/core.hpp"

namespace blixard::raft::test {

/// The state that survives a crash. Writes are applied in steps (snapshot, entries, hard state),
/// and a crash keeps a prefix of those steps.
struct disk {
  hard_state hard;
  std::shared_ptr<const snapshot> snap;
  std::vector<entry> entries;

  void store_snapshot(const std::shared_ptr<const snapshot>& s);
  void store_entry(const entry& e);
  void compact(log_index first);
  [[nodiscard]] disk_state state() const { return {hard, snap, entries}; }
};

struct write_step {
  persist_seq seq;
  std::function<void(disk&)> apply;
};

struct node {
  config conf;
  disk stored;           // durable
  bool damaged = false;  // the disk lost durable data and detected it; this flag survives restarts
  std::deque<write_step> writing;  // writes that are not durable yet, in order
  std::vector<message> gated;      // messages that wait for persisted()
  std::unique_ptr<core> raft;      // null while the node is down
  output out;
  /// entries applied by the state machine; they are replayed after a restart
  std::vector<entry> applied;
  log_index applied_durable;  // the applied index that the node reports after a restart
  conf_state applied_conf;
  std::vector<read_state> reads;
  persist_seq newest;
};

struct cluster_options {
  std::vector<std::uint64_t> voters{1, 2, 3};
  std::vector<std::uint64_t> learners{};
  std::function<void(config&)> tune{};
  bool sync_first = false;                 // the driver persists an output before it applies it
  std::vector<std::uint64_t> witnesses{};  // a subset of the voters
};

class cluster {
 public:
  explicit cluster(cluster_options options = {});

  [[nodiscard]] core& at(std::uint64_t id) { return *nodes.at(id).raft; }
  [[nodiscard]] const core& at(std::uint64_t id) const { return *nodes.at(id).raft; }
  [[nodiscard]] bool up(std::uint64_t id) const { return nodes.at(id).raft != nullptr; }

  /// Adds a node with an empty configuration, to be joined by a configuration change.
  void add_blank(std::uint64_t id);
  /// Takes one node's output: starts its writes, applies committed entries and sends the messages
  /// that do not wait for the disk. Returns false if there was no output.
  bool take(std::uint64_t id);
  /// Completes all pending writes of the node.
  void sync(std::uint64_t id);
  /// Completes the node's writes up to `seq`.
  void sync_through(std::uint64_t id, persist_seq seq);
  /// Repeats take() and sync() on one node until it has no more output.
  void drain(std::uint64_t id);
  /// Delivers the first message in the network, unless a cut or `drop` discards it. Returns false
  /// if the network is empty.
  bool deliver_one();
  /// Drops the first message in the network. If it is a snapshot, reports the failure to the
  /// sender, as a driver must.
  void lose_one();
  /// Drains all nodes and delivers messages until there is no work left. Returns the number of
  /// rounds.
  int settle();
  void tick(std::uint64_t id, int n = 1);
  /// Ticks every running node `n` times, settling after each round.
  void tick_all(int n);
  /// Calls campaign() and settle(). Throws if the node does not win.
  void elect(std::uint64_t id);
  /// Proposes `text` on node `id` and returns the entry's index.
  log_index propose(std::uint64_t id, const std::string& text);

  /// Discards the node's memory. The first `steps` of its pending writes still reach the disk.
  void crash(std::uint64_t id, std::size_t steps = 0);
  void restart(std::uint64_t id);
  /// Removes the entries from `first` on from the disk of a stopped node, and marks the disk as
  /// damaged. The stored commit index is reset to the snapshot's index.
  void damage(std::uint64_t id, log_index first);
  /// Replaces the disk of a stopped node with an older backup, and marks it as restored.
  void restore_from_backup(std::uint64_t id, const disk& older);
  /// Call after all voters were restored from backups. Makes the checker treat entries beyond the
  /// newest restored log as never committed.
  void forget_lost_commits();
  /// Takes a snapshot at the applied index, passes it to the core and compacts the log up to it.
  void snapshot_and_compact(std::uint64_t id);

  /// Drops all messages between `a` and `b`, in both directions.
  void cut(std::uint64_t a, std::uint64_t b) { cuts.push_back({a, b}); }
  void isolate(std::uint64_t id);
  void heal() { cuts.clear(); }
  [[nodiscard]] bool is_cut(node_id a, node_id b) const;

  [[nodiscard]] std::optional<std::uint64_t> leader() const;
  [[nodiscard]] std::vector<std::string> texts(std::uint64_t id) const;

  /// Runs after every take(), sync() and delivery. Throws std::logic_error with the violated
  /// property.
  void check_safety(std::uint64_t id);

  std::map<std::uint64_t, node> nodes;
  std::deque<message> network;
  std::vector<std::pair<std::uint64_t, std::uint64_t>> cuts;
  std::function<bool(const message&)> drop;  // returns true to drop the message
  cluster_options options;

 private:
  void start(std::uint64_t id, log_index applied);
  [[nodiscard]] bool is_witness(std::uint64_t id) const;
  void apply(std::uint64_t id, const output& out);
  void release(std::uint64_t id, persist_seq through);
  void report(const message& m, report_kind how);
  void check_release(std::uint64_t id, const message& m) const;

  std::map<std::uint64_t, std::uint64_t> leaders_;  // the leader of each term
  std::map<std::uint64_t, entry> committed_;        // by index: the entries applied by any node
  std::uint64_t incarnations_ = 0;
};

[[nodiscard]] slice text(const std::string& s);
[[nodiscard]] conf_change change(conf_op op, std::uint64_t id);
[[nodiscard]] std::vector<node_id> ids(std::initializer_list<std::uint64_t> values);

}  // namespace blixard::raft::test
