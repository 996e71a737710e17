// Implements the store on top of the data directory, meta file, log and snapshots. This file
// defines the order of writes and the recovery at startup.
#include "runtime/consensus/storage/store.hpp"

#include <algorithm>

#include "messages/check.hpp"
#include "runtime/base/faults/fault.hpp"
#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/consensus/storage/log_reader.hpp"
#include "runtime/consensus/storage/meta.hpp"
#include "runtime/consensus/storage/reserve.hpp"
#include "runtime/consensus/storage/snapshots.hpp"
#include "runtime/consensus/storage/wal.hpp"

namespace blixard::storage {
namespace {

/// If less space than this is free at startup, the reserve is released.
constexpr std::uint64_t start_min_bytes = 1 * limits::MiB;

/// The contents of the meta file, the log and the snapshots, and the state that they yield
/// together.
struct scan_result {
  loaded_meta meta;
  log_walk walk;
  log_image log;
  found_snapshots snaps;
  bool restart_log = false;   // the snapshot supersedes the log on disk
  log_index file_tail_index;  // last entry in the segment files
  blixard::term file_tail_term;
  recovery found;
};

void report_error(scan_result& f, std::string file, std::string what, bool repairable = true) {
  // Report the first problem, unless a later one is unrepairable: that one takes precedence.
  if (f.found.corrupt && (repairable || !f.found.corrupt->repairable)) return;
  f.found.corrupt = damage{std::move(file), 0, std::move(what), repairable};
}

/// Checks that there is no gap between the newest valid snapshot and the log, and applies the
/// snapshot to the log.
void reconcile_snapshot(scan_result& f) {
  auto& snap = f.snaps.newest;
  for (const auto& name : f.snaps.bad)
    f.found.warnings.push_back("snap/" + name +
                               " is damaged; using an older snapshot and the log instead");
  if (snap.index < f.log.base_index()) {
    report_error(f, "snap",
                 "no readable snapshot reaches the log, which begins at " +
                     to_string(f.log.base_index().next()));
    f.log = log_image{};
    f.restart_log = true;
  }
  if (snap.empty()) return;
  f.restart_log |= f.log.install(snap.index, snap.term);
}

/// Checks the term, vote and commit index against the log.
void reconcile_meta(scan_result& f) {
  auto& found = f.found;
  if (f.meta.damaged)
    report_error(f, "meta",
                 "term and vote are unreadable, so this node may have lost a vote that it cast",
                 false);
  else if (f.meta.bad_copies != 0)
    found.warnings.push_back("meta: " + std::to_string(f.meta.bad_copies) +
                             " of 4 copies were damaged and will be rewritten");
  found.hard = f.meta.state.hard;
  if (found.hard.commit > found.last_index)
    report_error(f, "wal",
                 "entries up to " + to_string(found.hard.commit) +
                     " were committed, but the log ends at " + to_string(found.last_index));
  found.hard.commit = std::clamp(found.hard.commit, found.snap.index, found.last_index);
  // A lost record may have overwritten entries that are still readable, in which case those are not
  // the committed entries. Only the snapshot is certain to be committed.
  if (found.corrupt) found.hard.commit = found.snap.index;
  if (found.last_term > found.hard.term)
    found.hard = {found.last_term, {}, found.hard.commit, found.hard.floor};
}

/// Marks a copied directory as needing repair. The original may have kept running after the copy
/// was made, so entries and votes may be missing. The log has no gaps, unless it had some before.
void detect_restored_copy(scan_result& f) {
  auto& found = f.found;
  if (!found.repair_to || found.corrupt) found.hard.floor = {};
  if (!f.meta.copied || found.corrupt || !found.owner.cluster) return;
  if (injected(bug::copy_is_original)) return;
  found.copied = true;
  if (!found.repair_to || found.hard.floor) found.hard.floor = no_floor;
  found.repair_to = std::max({found.repair_to, found.last_index, log_index{1}});
}

/// The directory to scan, and its owner.
struct scan_target {
  const std::string& dir;
  identity owner;
  bool fresh = false;  // node.json does not exist
};

result<scan_result> scan_directory(file_system& fs, const scan_target& at, snapshots& snaps) {
  scan_result f;
  auto meta = meta_file::load(fs, at.dir, at.owner.node);
  if (!meta) return tl::unexpected(meta.error());
  f.meta = *meta;
  const log_listener listener{[&f](const segment_header& h) { return f.log.begin_segment(h); },
                              [&f](const scanned_record& r) { return f.log.add(r); }};
  auto walk = walk_log(fs, at.dir + "/wal",
                       {at.owner.node, f.meta.state.salt, f.meta.state.durable}, listener);
  if (!walk) return tl::unexpected(walk.error());
  f.walk = std::move(*walk);
  auto found_snaps = snaps.load();
  if (!found_snaps) return tl::unexpected(found_snaps.error());
  f.snaps = std::move(*found_snaps);
  f.found.corrupt = f.walk.corrupt;
  f.found.truncated_bytes = f.walk.torn_bytes;
  const bool has_data = !f.walk.live.empty() || !f.snaps.newest.empty();
  if (at.fresh && has_data)
    return fail(
        storage_errc::corrupt,
        at.dir + " contains data, but no node.json to identify the node that it belongs to");
  if (!at.fresh && f.meta.missing)
    report_error(f, "meta", "the file that stores the term and vote is missing", false);
  f.file_tail_index = f.log.last_index();
  f.file_tail_term = f.log.last_term();
  reconcile_snapshot(f);
  f.found.snap = std::move(f.snaps.newest);
  f.found.last_index = f.log.last_index();
  f.found.last_term = f.log.last_term();
  f.found.entries = std::move(f.log.entries());
  reconcile_meta(f);
  f.found.owner = at.owner;
  f.found.fresh = at.fresh;
  f.found.repair_to = f.meta.state.repair_to;
  f.found.highest_known =
      std::max({f.meta.state.repair_to, f.meta.state.hard.commit, f.meta.state.last_index,
                f.walk.highest_seen, f.found.last_index});
  detect_restored_copy(f);
  return f;
}

/// Maps indexes of the written log to terms. Stores one item per term.
class term_map {
 public:
  void reset(log_index base, blixard::term term) { runs_ = {{base, term}}; }
  void add(log_index index, blixard::term term) {
    while (!runs_.empty() && runs_.back().first >= index) runs_.pop_back();
    if (runs_.empty() || runs_.back().second != term) runs_.emplace_back(index, term);
  }
  /// Returns the term at an index between base and tail, or 0 if it is unknown.
  [[nodiscard]] blixard::term at(log_index index) const {
    const auto next = std::ranges::upper_bound(runs_, index, {}, &run::first);
    return next == runs_.begin() ? blixard::term{} : std::prev(next)->second;
  }
  /// Discards the terms below `index`.
  void drop_before(log_index index) {
    const auto next = std::ranges::upper_bound(runs_, index, {}, &run::first);
    if (next - runs_.begin() > 1) runs_.erase(runs_.begin(), std::prev(next));
  }

 private:
  using run = std::pair<log_index, blixard::term>;
  std::vector<run> runs_;
};

class disk_store final : public store {
 public:
  disk_store(file_system& fs, data_dir dir, const store_options& options)
      : fs_(fs),
        dir_(std::move(dir)),
        options_(options),
        snaps_(fs, dir_.snap_dir(), options.compression_level),
        incoming_(fs, dir_.snap_dir()) {}

  result<recovery> recover();

  result<void> write(std::span<const persist_batch> batches) override;
  result<void> sync() override;
  bool dirty() const noexcept override {
    return ready() && (log_->dirty() || vote_changed() || conf_committed());
  }
  result<bool> prepare() override;
  result<void> flush_hint() override;
  result<void> close() override;
  disk_space_state space_state() const noexcept override { return space_state_; }
  result<void> compact(log_index first) override;
  log_index first_index() const noexcept override;
  log_index last_index() const noexcept override { return tail_; }
  result<void> save_snapshot(const blixard::snapshot& snap) override;
  bool free_reserve_for(const blixard::snapshot& snap) override;
  result<std::unique_ptr<snapshot_writer>> begin_snapshot(const blixard::snapshot& meta) override;
  result<void> commit_snapshot(std::unique_ptr<snapshot_writer> writer) override;
  result<blixard::snapshot> latest_snapshot() override;
  result<void> store_incoming_chunk(const incoming_name& name, std::uint64_t offset,
                                    std::span<const std::byte> bytes) override {
    if (!ready()) return refuse();
    return incoming_.add(name, offset, bytes);
  }
  result<void> set_cluster(cluster_id cluster) override { return dir_.set_cluster(cluster); }
  result<void> accept_damage() override;
  result<void> start_over(term known) override;
  result<void> repaired() override;
  const store_stats& stats() const noexcept override;

 private:
  [[nodiscard]] bool ready() const noexcept { return !damaged_; }
  [[nodiscard]] result<void> make_ready(const scan_result& f);
  [[nodiscard]] result<void> set_aside(log_walk& walk);
  [[nodiscard]] result<void> install(const blixard::snapshot& snap);
  /// `from` is the first batch that is not yet written; it is updated as the write proceeds.
  [[nodiscard]] result<void> write_from(std::span<const persist_batch> batches, std::size_t& from);
  [[nodiscard]] result<void> flush(std::span<const persist_batch> staged);
  void stage(std::span<const entry> entries);
  [[nodiscard]] bool vote_changed() const noexcept {
    return hard_.term != durable_meta_.hard.term || hard_.vote != durable_meta_.hard.vote;
  }
  /// Returns true if a configuration entry was committed since the commit hint was last synced. A
  /// restart must not forget that commit, or the node would campaign and count votes in an outdated
  /// configuration.
  [[nodiscard]] bool conf_committed() const noexcept {
    return !confs_.empty() && confs_.front() <= std::min(hard_.commit, stable_tail_);
  }
  void track_conf_entry(const entry& e);
  void update_space_state();
  [[nodiscard]] meta_state wanted_meta() const;
  [[nodiscard]] result<void> write_meta_durably(const meta_state& wanted);
  [[nodiscard]] tl::unexpected<storage_error> refuse() const {
    return fail(storage_errc::corrupt, dir_.path() + " is damaged and has not been repaired");
  }

  file_system& fs_;
  data_dir dir_;
  store_options options_;
  snapshots snaps_;
  std::optional<reserve> reserve_;
  disk_space_state space_state_;
  incoming_file incoming_;
  std::unique_ptr<scan_result> damaged_;  // if set, nothing is written before accept_damage()
  std::optional<meta_file> meta_;
  std::optional<wal> log_;
  term_map terms_;
  hard_state hard_;          // the latest value passed to write()
  meta_state durable_meta_;  // the state that is certain to survive a power failure
  log_index tail_;           // last index written
  log_index staged_tail_;    // last index, including staged entries
  log_index durable_tail_;   // last index synced
  log_index stable_tail_;    // last synced index that no unsynced write overwrites
  log_index snapshot_index_;
  log_index repair_to_;
  std::uint64_t salt_ = 0;
  std::vector<log_index> confs_;  // configuration entries above the durable commit, ascending
  std::optional<std::pair<log_index, blixard::term>> pending_mark_;  // snapshot mark to write next
  bool mark_staged_ = false;
  std::size_t already_written_ = 0;  // leading batches of a failed write that did succeed
  std::uint64_t snapshots_saved_ = 0;
  mutable store_stats stats_;
};

result<recovery> disk_store::recover() {
  auto scanned = scan_directory(fs_, {dir_.path(), dir_.owner(), dir_.fresh()}, snaps_);
  if (!scanned) return tl::unexpected(scanned.error());
  recovery& found = scanned->found;
  hard_ = found.hard;
  tail_ = staged_tail_ = durable_tail_ = stable_tail_ = found.last_index;
  snapshot_index_ = found.snap.index;
  repair_to_ = found.repair_to;
  salt_ = scanned->meta.missing ? options_.salt : scanned->meta.state.salt;
  terms_.reset(scanned->log.base_index(), scanned->log.base_term());
  for (const entry& e : found.entries) {
    terms_.add(e.index, e.term);
    if (e.index > found.hard.commit) track_conf_entry(e);
  }
  if (scanned->restart_log) pending_mark_.emplace(found.snap.index, found.snap.term);
  recovery answer = std::move(found);
  answer.incoming = incoming_.load();
  if (answer.incoming && answer.incoming->name.index <= snapshot_index_) {
    answer.incoming.reset();
    incoming_.drop();
  }
  if (answer.corrupt) {
    damaged_ = std::make_unique<scan_result>(std::move(*scanned));
    damaged_->found.corrupt = answer.corrupt;
    return answer;
  }
  if (auto done = make_ready(*scanned); !done) return tl::unexpected(done.error());
  return answer;
}

/// Opens all files for writing. First makes the recovered data durable, because it may have been
/// read from the page cache after the previous process died before its sync.
result<void> disk_store::make_ready(const scan_result& f) {
  if (options_.reserve_bytes != 0) {
    reserve_.emplace(fs_, dir_.path());
    const auto disk = fs_.space(dir_.path());
    if (disk && disk->free < start_min_bytes) reserve_->release();
  }
  if (auto done = snaps_.tidy(f.snaps.bad); !done) return done;
  auto log = wal::open(fs_, dir_.wal_dir(), {dir_.owner().node, options_.segment_bytes, salt_},
                       f.walk, f.file_tail_index, f.file_tail_term);
  if (!log) return tl::unexpected(log.error());
  log_.emplace(std::move(*log));
  durable_meta_ = wanted_meta();
  auto meta = meta_file::make(fs_, dir_.path(), dir_.owner().node, durable_meta_, f.meta.version);
  if (!meta) return tl::unexpected(meta.error());
  meta_.emplace(std::move(*meta));
  return dir_.fresh() ? dir_.claim() : result<void>{};
}

meta_state disk_store::wanted_meta() const {
  meta_state wanted{hard_, log_->durable(), durable_tail_, repair_to_, salt_};
  // A leader can commit an entry before its own disk has it. The hint must not exceed the durable
  // log, or cover synced entries that an unsynced write has overwritten.
  wanted.hard.commit = std::min(hard_.commit, stable_tail_);
  return wanted;
}

/// Stages entries for the next flush, preceded by a pending snapshot mark if there is one.
void disk_store::stage(std::span<const entry> entries) {
  if (pending_mark_ && !mark_staged_) {
    log_->add_snapshot_mark(pending_mark_->first, pending_mark_->second);
    mark_staged_ = true;
  }
  for (const entry& e : entries) {
    CHECK_LE(e.index, staged_tail_.next());
    CHECK_GT(e.index, snapshot_index_);
    log_->add(e);
    staged_tail_ = e.index;
  }
}

/// Tracks configuration entries. A new entry replaces all entries from its index on.
void disk_store::track_conf_entry(const entry& e) {
  while (!confs_.empty() && confs_.back() >= e.index) confs_.pop_back();
  if (e.kind == entry_kind::conf) confs_.push_back(e.index);
}

/// Writes the staged records, and updates the in-memory state only on success.
result<void> disk_store::flush(std::span<const persist_batch> staged) {
  auto done = log_->flush();
  if (!done) {
    staged_tail_ = tail_;
    mark_staged_ = false;
    return done;
  }
  if (mark_staged_) pending_mark_.reset();
  mark_staged_ = false;
  tail_ = staged_tail_;
  for (const auto& batch : staged) {
    if (!batch.entries.empty())
      stable_tail_ = std::min(stable_tail_, batch.entries.front().index.prev());
    for (const entry& e : batch.entries) {
      terms_.add(e.index, e.term);
      track_conf_entry(e);
    }
    if (!batch.hard) continue;
    CHECK_GE(batch.hard->term, hard_.term);
    hard_ = *batch.hard;
  }
  return {};
}

result<void> disk_store::write(std::span<const persist_batch> batches) {
  if (!ready()) return refuse();
  CHECK_LE(already_written_, batches.size());
  std::size_t from = std::exchange(already_written_, 0);
  auto done = write_from(batches, from);
  if (!done && is_retryable(done.error().code)) {
    already_written_ = from;
    if (reserve_ && done.error().code == storage_errc::no_space)
      space_state_ = {.full = true, .wants_snapshot = log_->old_bytes() != 0};
  }
  return done;
}

result<void> disk_store::write_from(std::span<const persist_batch> batches, std::size_t& from) {
  for (std::size_t i = from; i < batches.size(); ++i) {
    if (batches[i].snap != nullptr) {
      // Earlier batches must be durable before the snapshot, so that a crash leaves a prefix.
      if (auto done = flush(batches.subspan(from, i - from)); !done) return done;
      from = i;
      if (auto done = log_->sync(); !done) return done;
      if (auto done = install(*batches[i].snap); !done) return done;
      if (space_state_.full)
        if (auto done = compact(snapshot_index_.next()); !done) return done;
    }
    if (pending_mark_ || !batches[i].entries.empty()) stage(batches[i].entries);
  }
  return flush(batches.subspan(from));
}

/// Installs a peer's snapshot. The file is stored first; the next flush restarts the log.
result<void> disk_store::install(const blixard::snapshot& snap) {
  if (snap.index < snapshot_index_) return {};  // a local snapshot that a peer's superseded
  // On a retry, the snapshot is already stored; only its log mark failed for lack of space.
  if (pending_mark_ && *pending_mark_ == std::pair{snap.index, snap.term}) return {};
  if (const auto fault = BLIXARD_FAULT("snap.install"); fault.error != 0)
    return tl::unexpected(system_error(fault.error, "install a snapshot in", dir_.snap_dir()));
  if (auto done = save_snapshot(snap); !done) return done;
  incoming_.drop();
  const bool agrees = snap.index <= tail_ && terms_.at(snap.index) == snap.term;
  snapshot_index_ = snap.index;
  if (agrees) {
    terms_.drop_before(snap.index);
    return {};
  }
  pending_mark_.emplace(snap.index, snap.term);
  terms_.reset(snap.index, snap.term);
  confs_.clear();
  stable_tail_ = std::min(stable_tail_, snap.index);
  tail_ = staged_tail_ = snap.index;
  return {};
}

result<void> disk_store::write_meta_durably(const meta_state& wanted) {
  if (const auto fault = BLIXARD_FAULT("meta.before_write"); fault.error != 0)
    return tl::unexpected(system_error(fault.error, "write", dir_.path() + "/meta"));
  if (auto done = meta_->write(wanted); !done) return done;
  if (injected(bug::vote_not_synced)) return {};
  if (auto done = meta_->sync(); !done) return done;
  (void)BLIXARD_FAULT("meta.after_sync");
  durable_meta_ = wanted;
  std::erase_if(confs_, [&](log_index i) { return i <= wanted.hard.commit; });
  return {};
}

result<void> disk_store::sync() {
  if (!ready()) return refuse();
  if (auto done = log_->sync(); !done) return done;
  durable_tail_ = stable_tail_ = tail_;
  // Sync the log first, then the term and vote (store.hpp). A change to the commit hint alone can
  // wait for prepare().
  if (vote_changed() || conf_committed()) return write_meta_durably(wanted_meta());
  return {};
}

result<void> disk_store::flush_hint() {
  if (!ready()) return refuse();
  const meta_state wanted = wanted_meta();
  if (wanted == durable_meta_ || vote_changed() || conf_committed()) return {};
  return write_meta_durably(wanted);
}

result<void> disk_store::close() {
  if (!ready()) return refuse();
  if (vote_changed() || conf_committed()) return {};  // the unsynced state was never acknowledged
  return meta_->renew(fs_, dir_.path(), wanted_meta());
}

result<bool> disk_store::prepare() {
  if (!ready()) return tl::unexpected(refuse().value());
  update_space_state();
  // The hint needs no sync. It survives a process crash, and after a power failure an older hint is
  // still valid.
  const meta_state wanted = wanted_meta();
  if (!vote_changed() && !conf_committed() && wanted != meta_->written())
    if (auto done = meta_->write(wanted); !done) return tl::unexpected(done.error());
  return log_->prepare();
}

result<void> disk_store::compact(log_index first) {
  if (!ready()) return refuse();
  const bool is_short = space_state_.full || space_state_.wants_snapshot;
  if (is_short)
    if (auto done = snaps_.keep_newest_only(); !done) return done;
  const log_index covered = snaps_.oldest_kept();
  if (!covered) return {};
  terms_.drop_before(covered);
  return log_->compact(is_short ? covered.next() : std::min(first, covered.next()), !is_short);
}

/// Sizes the reserve to hold a snapshot. Requests an early snapshot well before the disk is full,
/// if that would free more space than it uses.
void disk_store::update_space_state() {
  if (!reserve_) return;
  const auto disk = fs_.space(dir_.path());
  if (!disk) return;
  const std::uint64_t snapshot = snaps_.newest_bytes();
  const std::uint64_t reserved = std::min(disk->total / 16, options_.reserve_bytes + 2 * snapshot);
  reserve_->grow_to(reserved, disk->free);
  space_state_.full = reserve_->size() == 0 && disk->free < 2 * reserved;
  // A margin of a few seconds of heavy logging, or a fraction of a small disk.
  const std::uint64_t early =
      std::max(2 * options_.segment_bytes, std::min(disk->total / 8, 2 * limits::segment_bytes));
  const bool low = disk->free < 2 * reserved + early;
  const std::uint64_t worth =
      space_state_.full ? 1 : std::max(2 * options_.segment_bytes, snapshot);
  space_state_.wants_snapshot = low && log_->old_bytes() >= worth;
}

log_index disk_store::first_index() const noexcept {
  return ready() ? std::min(log_->first_index(), tail_.next()) : tail_.next();
}

result<void> disk_store::save_snapshot(const blixard::snapshot& snap) {
  if (!ready()) return refuse();
  if (space_state_.full) reserve_->release();
  if (auto done = snaps_.save(snap); !done) return done;
  ++snapshots_saved_;
  return {};
}

// A snapshot can run out of space long before the log does, because log segments are preallocated.
bool disk_store::free_reserve_for(const blixard::snapshot& snap) {
  if (!ready() || !reserve_ || snap.index < snapshot_index_) return false;
  if (reserve_->size() <= snaps_.newest_bytes()) return false;
  reserve_->release();
  return true;
}

result<std::unique_ptr<snapshot_writer>> disk_store::begin_snapshot(const blixard::snapshot& meta) {
  if (!ready()) return refuse();
  return snaps_.begin(meta);
}

result<void> disk_store::commit_snapshot(std::unique_ptr<snapshot_writer> writer) {
  if (!ready()) return refuse();
  if (auto done = snaps_.commit(std::move(writer)); !done) return done;
  ++snapshots_saved_;
  return {};
}

result<blixard::snapshot> disk_store::latest_snapshot() {
  auto found = snaps_.load();
  if (!found) return tl::unexpected(found.error());
  return std::move(found->newest);
}

/// Renames the damaged segment and all later ones to *.bad, and copies the readable prefix of the
/// damaged segment to a new file. The records after the damage must not reappear, and the bad
/// sector must not be written again.
result<void> disk_store::set_aside(log_walk& walk) {
  const std::string dir = dir_.wal_dir();
  const auto names = fs_.list(dir);
  if (!names) return tl::unexpected(names.error());
  const std::uint64_t last = walk.live.empty() ? 0 : walk.live.back().sequence;
  for (const auto& name : *names) {
    const auto sequence = segment_sequence(name);
    if (!sequence || *sequence <= last) continue;
    if (auto done = fs_.rename(dir + "/" + name, dir + "/" + name + ".bad"); !done) return done;
  }
  if (!walk.corrupt || walk.live.empty()) return fs_.sync_dir(dir);
  const std::string name = segment_name(last);
  std::vector<std::byte> readable(walk.end.offset);
  {
    auto damaged = fs_.open(dir + "/" + name, open_mode::read);
    if (!damaged) return tl::unexpected(damaged.error());
    if (auto got = (*damaged)->pread(readable, 0); !got) return tl::unexpected(got.error());
  }
  if (auto done = fs_.rename(dir + "/" + name, dir + "/" + name + ".bad"); !done) return done;
  walk.live.back().file_bytes = walk.end.offset;
  walk.cut = false;
  return replace_file(fs_, dir, name, readable);
}

result<void> disk_store::accept_damage() {
  if (ready()) return {};
  if (!damaged_->found.corrupt->repairable) return refuse();
  scan_result& f = *damaged_;
  f.walk.spares.clear();
  f.walk.junk.clear();
  repair_to_ = std::max({f.meta.state.repair_to, f.meta.state.hard.commit, f.meta.state.last_index,
                         f.walk.highest_seen, log_index{1}});
  // Record durably that entries are missing before renaming the files that show the damage.
  meta_state known = f.meta.state;
  known.hard = hard_;
  known.repair_to = repair_to_;
  if (auto made = meta_file::make(fs_, dir_.path(), dir_.owner().node, known, f.meta.version);
      !made)
    return tl::unexpected(made.error());
  f.meta.version += meta_file::versions_per_create;
  if (auto done = set_aside(f.walk); !done) return done;
  if (auto done = make_ready(f); !done) return done;
  damaged_.reset();
  // If the log restarts after a snapshot, make that durable now too.
  if (pending_mark_) stage({});
  if (auto done = flush({}); !done) return done;
  return log_->sync();
}

result<void> disk_store::start_over(term known) {
  if (!ready()) return refuse();
  CHECK_EQ(tail_, log_index{});
  CHECK_GE(known, hard_.term);
  hard_ = {known, {}, {}};
  if (!injected(bug::repair_forgotten)) repair_to_ = log_index{1};  // extent unknown
  return write_meta_durably(wanted_meta());
}

result<void> disk_store::repaired() {
  if (!ready()) return refuse();
  repair_to_ = log_index{};
  if (auto done = sync(); !done) return done;
  return flush_hint();
}

const store_stats& disk_store::stats() const noexcept {
  if (!ready()) return stats_;
  stats_ = log_->counters();
  stats_.segments = log_->file_count();
  stats_.snapshots_saved = snapshots_saved_;
  return stats_;
}

}  // namespace

result<store::opened> store::open(file_system& fs, const std::string& dir,
                                  const store_options& options) {
  auto data = data_dir::open(fs, dir, options.owner);
  if (!data) return tl::unexpected(data.error());
  auto disk = std::make_unique<disk_store>(fs, std::move(*data), options);
  auto found = disk->recover();
  if (!found) return tl::unexpected(found.error());
  return opened{std::move(disk), std::move(*found)};
}

result<recovery> store::examine(file_system& fs, const std::string& dir) {
  const auto owner = stored_owner(fs, dir);
  if (!owner) return tl::unexpected(owner.error());
  snapshots snaps{fs, dir + "/snap", 1};
  auto scanned = scan_directory(fs, {dir, *owner, false}, snaps);
  if (!scanned) return tl::unexpected(scanned.error());
  return std::move(scanned->found);
}

}  // namespace blixard::storage
