// The interface to a node's durable storage. Raft writes its state here, and after sync() that
// state survives a crash.
//
// The WAL actor owns the store and uses it from one thread, in this loop:
//
//   collect batches from the mailbox -> write(batches) -> sync() -> report persisted(last seq)
//   -> prepare()                                                    // one step of housekeeping
//
// Within a batch, the order on disk is snapshot, entries, hard state. A crash leaves a prefix of
// the batches, and a prefix of that order for the last one. Payloads are written directly from
// their buffers, with no copy or allocation per entry.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "messages/entry.hpp"
#include "messages/limits.hpp"
#include "runtime/consensus/storage/data_dir.hpp"
#include "runtime/consensus/storage/file_system.hpp"
#include "runtime/consensus/storage/incoming.hpp"

namespace blixard::storage {

/// The data that one output of the Raft core needs persisted. This is a view: the caller must keep
/// the data alive until write() returns.
struct persist_batch {
  persist_seq seq;
  const blixard::snapshot* snap = nullptr;  // optional; drops the log up to its index, or all of it
  std::span<const entry> entries;           // contiguous; may overwrite the end of the log
  std::optional<hard_state> hard;
  bool must_sync = true;  // false if only the commit hint changed, so the batch may be lost
};

struct store_options {
  identity owner;
  std::size_t segment_bytes = limits::segment_bytes;
  int compression_level = 1;  // zstd level for snapshots
  /// A random value, used only if the directory is being created. It keeps clients from predicting
  /// what a record of this log looks like, so that a client's value is never mistaken for a record
  /// (incarnation_of()).
  std::uint64_t salt = 0;
  /// Space reserved for a full disk (reserve.hpp), in addition to twice the size of the newest
  /// snapshot. 0 disables the reserve, and space_state() then reports nothing.
  std::uint64_t reserve_bytes = 0;
};

/// Damage that cannot be ignored, because acknowledged data is or may be missing. The node must not
/// vote, acknowledge or lead until its peers have repaired it.
struct damage {
  std::string file;          // path relative to the data directory
  std::uint64_t offset = 0;  // byte offset in the file
  std::string what;          // human-readable description
  bool repairable = true;    // false if the term and vote are lost too (exit code 10)
};

/// The state found at startup. `entries` refer to the buffers that the segments were read into.
struct recovery {
  identity owner;
  /// The commit index lies within [snap.index, last_index], and equals snap.index if there is
  /// damage. The term is at least that of the last entry.
  hard_state hard;
  blixard::snapshot snap;      // empty() if there is none
  std::vector<entry> entries;  // contiguous, from snap.index + 1
  log_index last_index;        // snap.index if there are no entries
  blixard::term last_term;
  std::uint64_t truncated_bytes = 0;  // size of a torn tail, which was never acknowledged
  bool fresh = false;                 // the directory was empty
  std::optional<damage> corrupt;      // the data before the damage is valid
  /// Non-zero if the node lost acknowledged entries and has not recovered them yet. The value is
  /// the highest index that it is known to have had. The node must not vote until a leader has
  /// repaired it (raft::config::repair). Persists across restarts until repaired().
  log_index repair_to;
  /// True at the first start of a copied (and possibly outdated) directory. From then on, repair_to
  /// and hard.floor record that acknowledged entries and votes may be missing.
  bool copied = false;
  log_index highest_known;  // the highest index of which any file has a trace, also beyond damage
  std::vector<std::string> warnings;  // damage that redundancy repaired; to be logged
  /// A partially received snapshot that is newer than `snap`. Not set by examine().
  std::optional<incoming_snapshot> incoming;
};

/// Counters since open.
struct store_stats {
  std::uint64_t syncs = 0;
  std::uint64_t writes = 0;    // gathered writes to the log
  std::uint64_t entries = 0;   // entry records written
  std::uint64_t bytes = 0;     // written to the log, headers included
  std::uint64_t segments = 0;  // currently on disk, including spares
  std::uint64_t recycled = 0;  // segments reused
  std::uint64_t snapshots_saved = 0;
};

/// The state of the disk space available to the log.
struct disk_space_state {
  /// Too little space is free for the reserve (reserve.hpp). The node should accept no new work
  /// until there is more.
  bool full = false;
  /// Space is low, and a snapshot followed by compact() would free some of the log's space.
  bool wants_snapshot = false;
};

/// Writes a snapshot file in chunks, independently of the log. It may run on a different thread
/// than the store, but on only one thread at a time. Destroying an uncommitted writer removes its
/// file.
class snapshot_writer {
 public:
  virtual ~snapshot_writer() = default;
  /// Appends the next bytes of the snapshot's data. Errors: no_space, io.
  [[nodiscard]] virtual result<void> append(std::span<const std::byte> chunk) = 0;
  /// Makes the content durable under a temporary name; nothing can be appended afterwards.
  [[nodiscard]] virtual result<void> finish() = 0;
};

class store {
 public:
  struct opened;

  /// Opens or creates the data directory `dir`, checks its owner, and recovers its state. Damage is
  /// not an error here: it is reported in recovery::corrupt, and write() fails until
  /// accept_damage() is called. Errors: those of data_dir::open, plus too_new, io and no_space.
  /// `fs` must outlive the store.
  [[nodiscard]] static result<opened> open(file_system& fs, const std::string& dir,
                                           const store_options& options);

  /// Returns what open() would find, without locking or changing anything. For tools and tests. If
  /// a node is running, the result may be inconsistent. Errors: as for open().
  [[nodiscard]] static result<recovery> examine(file_system& fs, const std::string& dir);

  /// Writes the batches with one gathered write. Nothing is durable before sync(). After no_space
  /// or no_files, none of the batches counts as written, and the call can be retried later,
  /// optionally with more batches appended. Errors: no_space, no_files, io (fatal), corrupt (see
  /// open()). Preconditions: the entries leave no gap after the log or the snapshot, and the term
  /// does not decrease.
  [[nodiscard]] virtual result<void> write(std::span<const persist_batch> batches) = 0;
  /// Makes all earlier writes durable with one fdatasync of the log, plus one of `meta` if the term
  /// or vote changed. Any error is fatal for the process (exit code 12).
  [[nodiscard]] virtual result<void> sync() = 0;
  /// Returns true if data that must be durable was written since the last sync().
  [[nodiscard]] virtual bool dirty() const noexcept = 0;

  /// Does about a millisecond of housekeeping: writes the commit hint and the durable mark (without
  /// a sync), and zero-fills the next segment. Call it when idle, and after each sync() once the
  /// synced data has been acknowledged. Returns true if it filled. Errors: as for write().
  [[nodiscard]] virtual result<bool> prepare() = 0;
  /// Makes the commit hint durable with one small write and sync, unless it is durable already.
  /// Call it when idle; a few times per second and once at shutdown is enough.
  [[nodiscard]] virtual result<void> flush_hint() = 0;
  /// Like flush_hint(), as the last call of a clean shutdown. It also renews the identity of
  /// `meta`, so a copy taken while this process ran is recognized as a copy, even if it is written
  /// over the original files.
  [[nodiscard]] virtual result<void> close() = 0;

  /// Returns the space state as of the last write() or prepare(). While the disk is full, a
  /// snapshot that is saved or written uses the reserve and deletes the data that it supersedes.
  [[nodiscard]] virtual disk_space_state space_state() const noexcept = 0;

  /// Declares that entries below `first` are no longer needed. Deletes only whole segments, and
  /// keeps the entries that follow the older of the kept snapshots. If space is low, keeps only the
  /// newest snapshot and the entries after it.
  [[nodiscard]] virtual result<void> compact(log_index first) = 0;
  /// Returns the lowest index that may be on disk, or last_index + 1 if there are no entries.
  [[nodiscard]] virtual log_index first_index() const noexcept = 0;
  [[nodiscard]] virtual log_index last_index() const noexcept = 0;

  /// Stores a snapshot of the node's own state; durable on return. Does not change the log.
  [[nodiscard]] virtual result<void> save_snapshot(const blixard::snapshot& snap) = 0;
  /// Releases the reserve for a snapshot that failed for lack of space. Returns false if that would
  /// not help or the snapshot is already superseded.
  [[nodiscard]] virtual bool free_reserve_for(const blixard::snapshot& snap) = 0;
  /// Starts a snapshot that is written in chunks. Ignores `meta.data`.
  [[nodiscard]] virtual result<std::unique_ptr<snapshot_writer>> begin_snapshot(
      const blixard::snapshot& meta) = 0;
  /// Installs a finished snapshot (rename and directory sync); durable on return.
  [[nodiscard]] virtual result<void> commit_snapshot(std::unique_ptr<snapshot_writer> writer) = 0;
  /// Reads the newest valid snapshot. The result is empty() if there is none.
  [[nodiscard]] virtual result<blixard::snapshot> latest_snapshot() = 0;

  /// Stores a chunk of a peer's snapshot, so that the transfer can resume after a restart
  /// (incoming.hpp). The chunks are kept until a snapshot is installed, but are not guaranteed to
  /// be durable. Errors: no_space, io; either one discards all stored chunks.
  [[nodiscard]] virtual result<void> store_incoming_chunk(const incoming_name& name,
                                                          std::uint64_t offset,
                                                          std::span<const std::byte> bytes) = 0;

  /// Stores the cluster ID once it is known; durable on return.
  [[nodiscard]] virtual result<void> set_cluster(cluster_id cluster) = 0;
  /// Call after recovery::corrupt. Renames the damaged files to *.bad and continues with the valid
  /// prefix of the log. Durable on return; later restarts report recovery::repair_to. Errors:
  /// corrupt (the damage is not repairable), io, no_space. After an error, the store must be
  /// reopened.
  [[nodiscard]] virtual result<void> accept_damage() = 0;
  /// For a member that returns with an empty disk. Records that its acknowledged entries are
  /// missing and that its votes in terms up to `known` are unknown. Durable on return; later
  /// restarts report recovery::repair_to. Precondition: nothing has been written yet.
  [[nodiscard]] virtual result<void> start_over(term known) = 0;
  /// Records that all lost entries have been recovered, so the node is a full member again. Durable
  /// on return.
  [[nodiscard]] virtual result<void> repaired() = 0;

  [[nodiscard]] virtual const store_stats& stats() const noexcept = 0;
  virtual ~store() = default;
};

struct store::opened {
  std::unique_ptr<store> disk;
  recovery found;
};

}  // namespace blixard::storage
