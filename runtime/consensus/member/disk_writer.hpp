// The disk's side of a member: what raft wants durable is written in batches, the node's own
// snapshots behind it; between them the store is kept in order, and a full disk is waited for.
// Written once for the WAL actor (actors/raft/wal.hpp) and the simulator; time comes in as an
// argument.
//
//   add, store ──► waiting ── begin: one write ──► finish: one sync ──► written, stored
//                     ▲                '── no space ──┐
//                     '───── after pause_ns() ────────'
//
// Between begin() and finish() nothing else is asked of it.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "runtime/consensus/member/envelopes.hpp"
#include "runtime/consensus/storage/store.hpp"
#include "runtime/consensus/storage/write_queue.hpp"

namespace blixard::consensus {

/// A snapshot of the node's own state on its way into a file, beside the log.
struct snapshot_filing {
  snapshot snap;
  std::unique_ptr<storage::snapshot_writer> writer;
  storage::result<void> done;  // durable under a temporary name, or why it is not

  /// On any thread, while the log goes on.
  void fill();
};

class disk_writer {
 public:
  /// Who hears what became of it.
  class listener {
   public:
    /// All of `what` is on the disk, and durable if `synced`.
    virtual void written(const std::vector<persist_request>& what, persist_seq last,
                         bool synced) = 0;
    /// `updates`: for a person; empty: it is only said again, while a snapshot could help.
    virtual void space_is(const disk_space& now, const std::string& updates) = 0;
    /// Fill it, then place() it.
    virtual void file(snapshot_filing&& filing) = 0;
    /// Of the node's own.
    virtual void stored(snapshot&& s) = 0;
    virtual void not_stored(log_index index, const storage::storage_error& why) = 0;
    /// Nothing is known about the disk any more: the process must not go on.
    virtual void failed(const storage::storage_error& why) = 0;

   protected:
    ~listener() = default;
  };
  struct pace {
    /// How old the durable commit hint may be while entries come in: it bounds what a torn tail may
    /// be.
    std::uint64_t hint_ns = 500'000'000;
    /// Housekeeping writes the mark of what is durable anew: two writes, for which one sync in
    /// several is enough under load. The last one of a burst is made up for a little later.
    std::uint64_t housekeeping_ns = 2'000'000;
    std::uint64_t housekeeping_late_ns = 10'000'000;
    /// Between attempts while there is no space; and how often a snapshot is asked for that would
    /// give some back.
    std::uint64_t retry_ns = 200'000'000;
    std::uint64_t snapshot_wanted_ns = 1'000'000'000;
  };

  disk_writer(listener& to, std::unique_ptr<storage::store> disk, const pace& p)
      : to_(to), disk_(std::move(disk)), pace_(p) {}

  void add(persist_request&& request) { queue_.add(std::move(request)); }
  /// Writes all that waits. True: finish() is to follow. False: there is nothing, or no space.
  [[nodiscard]] bool begin(std::uint64_t now_ns);
  void finish(std::uint64_t now_ns);
  /// After so long begin() is due although nothing has come; 0: it is not.
  [[nodiscard]] std::uint64_t pause_ns() const noexcept;
  /// What waits was refused, and is not tried again before that.
  [[nodiscard]] bool refused() const noexcept { return refused_; }

  /// A snapshot of the node's own state. What it covers was handed in before it, but may still
  /// wait: a state machine does not wait for this disk. The log must reach the snapshot before its
  /// file exists.
  void store(snapshot&& own);
  void place(snapshot_filing& filing);
  /// Without it a restart gets the whole snapshot anew: no reason to stop.
  [[nodiscard]] storage::result<void> keep(const keep_chunk& c);
  void compact(log_index through);
  /// False: there is no space for it. Then the next start repairs once more, which does no harm.
  bool forget_damage();
  /// The hint makes the next start quicker; nothing depends on it. The last call.
  void close();

  [[nodiscard]] bool idle() const noexcept { return queue_.empty(); }
  /// What waits, or is being written.
  [[nodiscard]] std::span<const storage::persist_batch> batches() { return queue_.batches(); }
  [[nodiscard]] storage::store& disk() noexcept { return *disk_; }

 private:
  [[nodiscard]] bool check(const storage::result<void>& r);
  void tell_written(bool synced);
  void wait_for_space(const storage::storage_error& why, std::uint64_t now_ns);
  void tell_space(bool full, std::uint64_t now_ns, const std::string& why);
  void keep_house(std::uint64_t now_ns);
  void store_held(storage::held_snapshot&& held);
  void begin_file(snapshot&& own);
  void save(snapshot&& own);

  listener& to_;
  std::unique_ptr<storage::store> disk_;
  pace pace_;
  storage::write_queue<persist_request> queue_;
  bool refused_ = false;
  bool full_ = false;           // as was told
  bool is_house_late_ = false;  // the housekeeping after the last sync was left out
  std::uint64_t space_told_ns_ = 0;
  std::uint64_t hint_flushed_ns_ = 0;
  std::uint64_t housekept_ns_ = 0;
};

}  // namespace blixard::consensus
