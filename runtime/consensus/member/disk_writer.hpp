// The disk side of a member. It writes Raft's data in batches, followed by the node's own
// snapshots. Between batches it runs the store's housekeeping, and it retries while the disk is
// full. The WAL actor (actors/raft/wal.hpp) and the simulator both use it; the caller passes in the
// time.
//
//   add, store ──► waiting ── begin: one write ──► finish: one sync ──► written, stored
//                     ▲                '── no space ──┐
//                     '───── after pause_ns() ────────'
//
// Do not call anything else between begin() and finish().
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

/// A snapshot of the node's own state that is being written to a file, in parallel with the log.
struct snapshot_write_job {
  snapshot snap;
  std::unique_ptr<storage::snapshot_writer> writer;
  storage::result<void> done;  // success means durable under a temporary name

  /// Writes the file. Can run on any thread while the log is being written.
  void fill();
};

class disk_writer {
 public:
  /// Receives the results of the writer's operations.
  class listener {
   public:
    /// All of `what` is written. It is durable if `synced` is true.
    virtual void written(const std::vector<persist_request>& what, persist_seq last,
                         bool synced) = 0;
    /// Reports the state of the disk space. `updates` describes a change for the log. It is empty
    /// if the report is only repeated because a snapshot could free space.
    virtual void space_changed(const disk_space& now, const std::string& updates) = 0;
    /// The listener must call filing.fill() and then disk_writer::place().
    virtual void file(snapshot_write_job&& write_job) = 0;
    /// Reports that a snapshot of the node's own state is stored, or (on_snapshot_not_stored) that
    /// storing it failed.
    virtual void stored(snapshot&& s) = 0;
    virtual void on_snapshot_not_stored(log_index index, const storage::storage_error& why) = 0;
    /// The state of the disk is unknown, so the process must exit.
    virtual void failed(const storage::storage_error& why) = 0;

   protected:
    ~listener() = default;
  };
  struct pace {
    /// The maximum age of the durable commit hint while entries arrive. It limits how much of the
    /// log can be taken for a torn tail.
    std::uint64_t hint_ns = 500'000'000;
    /// The minimum interval between housekeeping runs. Each run rewrites the durable mark with two
    /// writes, which is not necessary after every sync under load. A run that is skipped at the end
    /// of a burst follows after housekeeping_late_ns.
    std::uint64_t housekeeping_ns = 2'000'000;
    std::uint64_t housekeeping_late_ns = 10'000'000;
    /// The intervals between write attempts on a full disk, and between requests for a snapshot
    /// that would free space.
    std::uint64_t retry_ns = 200'000'000;
    std::uint64_t snapshot_wanted_ns = 1'000'000'000;
  };

  disk_writer(listener& to, std::unique_ptr<storage::store> disk, const pace& p)
      : listener_(to), disk_(std::move(disk)), pace_(p) {}

  void add(persist_request&& request) { queue_.add(std::move(request)); }
  /// Writes all queued requests. Returns true if the caller must call finish(), and false if
  /// nothing was queued or there is no space.
  [[nodiscard]] bool begin(std::uint64_t now_ns);
  void finish(std::uint64_t now_ns);
  /// Reports how long a sync took. Syncs of the commit hint get at most a twentieth of the drive's
  /// time, because they would double the latency of a slow one.
  void set_sync_time(std::uint64_t ns) noexcept { hint_pause_ns_ = 20 * ns; }
  /// Returns the delay after which begin() must be called even without new requests, or 0 if there
  /// is no need.
  [[nodiscard]] std::uint64_t pause_ns() const noexcept;
  /// Returns true if the last write failed for lack of space. Wait for pause_ns() before retrying.
  [[nodiscard]] bool refused() const noexcept { return refused_; }

  /// Stores a snapshot of the node's own state. The entries that it covers were added earlier but
  /// may still be queued, because the state machine does not wait for this disk. The snapshot waits
  /// for them, since the log must reach its index before its file exists.
  void store(snapshot&& own);
  void place(snapshot_write_job& write_job);
  /// Stores a chunk of an incoming snapshot. An error is not fatal: after a restart, the whole
  /// snapshot is transferred again.
  [[nodiscard]] storage::result<void> keep(const incoming_chunk& c);
  void compact(log_index through);
  /// Clears the damage record after a repair. Returns false if there is no space to do so; the next
  /// start then repeats the repair, which is harmless.
  bool clear_damage_record();
  /// Writes the commit hint and closes the store. Must be the last call. The hint only speeds up
  /// the next start.
  void close();

  [[nodiscard]] bool idle() const noexcept { return queue_.empty(); }
  /// Returns the batches that are queued or being written.
  [[nodiscard]] std::span<const storage::persist_batch> batches() { return queue_.batches(); }
  [[nodiscard]] storage::store& disk() noexcept { return *disk_; }

 private:
  [[nodiscard]] bool check(const storage::result<void>& r);
  void report_written(bool synced);
  void wait_for_space(const storage::storage_error& why, std::uint64_t now_ns);
  void report_space(bool full, std::uint64_t now_ns, const std::string& why);
  void run_housekeeping(std::uint64_t now_ns);
  void store_held(storage::held_snapshot&& held);
  void begin_file(snapshot&& own);
  void save(snapshot&& own);

  listener& listener_;
  std::unique_ptr<storage::store> disk_;
  pace pace_;
  storage::write_queue<persist_request> queue_;
  bool refused_ = false;
  bool full_ = false;                  // as last reported to the listener
  bool housekeeping_pending_ = false;  // housekeeping was skipped after the last sync
  std::uint64_t hint_pause_ns_ = 0;
  std::uint64_t space_reported_ns_ = 0;
  std::uint64_t hint_flushed_ns_ = 0;
  std::uint64_t last_housekeeping_ns_ = 0;
};

}  // namespace blixard::consensus
