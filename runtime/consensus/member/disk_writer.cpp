#include "runtime/consensus/member/disk_writer.hpp"

#include <algorithm>
#include <utility>

#include "runtime/base/faults/injected_recovery_bugs.hpp"

namespace blixard::consensus {
namespace {

const std::string disk_is_full = "the disk is full: commands are refused until there is space";
const std::string disk_has_space = "the disk has free space again and accepts writes";

bool is_out_of_resources(const storage::result<void>& r) {
  return !r && storage::is_retryable(r.error().code);
}

}  // namespace

void snapshot_write_job::fill() {
  done = writer->append(snap.data.bytes());
  if (done) done = writer->finish();
}

bool disk_writer::check(const storage::result<void>& r) {
  if (!r) listener_.failed(r.error());
  return r.has_value();
}

bool disk_writer::begin(std::uint64_t now_ns) {
  refused_ = false;
  if (queue_.empty()) {
    run_housekeeping(now_ns);
    return false;
  }
  const auto written = disk_->write(queue_.batches());
  if (is_out_of_resources(written)) {
    wait_for_space(written.error(), now_ns);
    return false;
  }
  if (!check(written)) return false;
  if (injected(bug::ack_before_sync)) report_written(false);
  return true;
}

// Acknowledges first, so that the remaining work can delay only the next batch.
void disk_writer::finish(std::uint64_t now_ns) {
  const bool must_sync = std::ranges::any_of(queue_.waiting(), &persist_request::must_sync);
  if (must_sync && !check(disk_->sync())) return;
  report_written(must_sync);
  if (auto held = queue_.written()) store_held(std::move(*held));
  if (now_ns - hint_flushed_ns_ > std::max(pace_.hint_ns, hint_pause_ns_)) {
    if (!check(disk_->flush_hint())) return;
    hint_flushed_ns_ = now_ns;
  }
  run_housekeeping(now_ns);
}

void disk_writer::report_written(bool synced) {
  const auto& what = queue_.waiting();
  auto last = what.back().seq;
  if (injected(recovery_bug::ack_newest_sequence)) last = persist_seq{last.value() + 1};
  listener_.written(what, last, synced);
}

// Prepares part of the next segment and writes the durable mark. A lack of space or file
// descriptors is ignored here, because the next write reports it.
void disk_writer::run_housekeeping(std::uint64_t now_ns) {
  housekeeping_pending_ = !full_ && now_ns - last_housekeeping_ns_ < pace_.housekeeping_ns;
  if (housekeeping_pending_) return;
  last_housekeeping_ns_ = now_ns;
  if (const auto more = disk_->prepare(); !more && !storage::is_retryable(more.error().code))
    return listener_.failed(more.error());
  report_space(disk_->space_state().full, now_ns, disk_is_full);
}

std::uint64_t disk_writer::pause_ns() const noexcept {
  if (refused_ || full_) return pace_.retry_ns;
  return housekeeping_pending_ ? pace_.housekeeping_late_ns : 0;
}

// A failed write stores nothing, so all of it is retried, and nothing is acknowledged in the
// meantime. The member transfers leadership and rejects commands, but still serves reads.
void disk_writer::wait_for_space(const storage::storage_error& why, std::uint64_t now_ns) {
  const bool no_space = why.code == storage::storage_errc::no_space;
  report_space(
      true, now_ns,
      no_space ? disk_is_full : "commands are refused until a file can be opened: " + why.message);
  queue_.refused();
  refused_ = true;
}

// Reports every change to the member, and repeats the report while a snapshot could free space.
void disk_writer::report_space(bool full, std::uint64_t now_ns, const std::string& why) {
  const bool wanted = disk_->space_state().wants_snapshot;
  const bool due = wanted && now_ns - space_reported_ns_ > pace_.snapshot_wanted_ns;
  const bool is_update = std::exchange(full_, full) != full;
  if (!is_update && !due) return;
  space_reported_ns_ = now_ns;
  listener_.space_changed({full, wanted}, !is_update ? std::string{} : full ? why : disk_has_space);
}

void disk_writer::store(snapshot&& own) {
  if (!queue_.hold(own, full_)) begin_file(std::move(own));
}

void disk_writer::store_held(storage::held_snapshot&& held) {
  if (held.is_stored)
    listener_.stored(std::move(held.own));
  else
    begin_file(std::move(held.own));
}

// Normally the file is written in the background while the log continues. On a full disk it is
// written synchronously, so that no other write can use the space that the store frees for it.
void disk_writer::begin_file(snapshot&& own) {
  if (full_) return save(std::move(own));
  auto writer = disk_->begin_snapshot(own);
  if (!writer) return listener_.on_snapshot_not_stored(own.index, writer.error());
  listener_.file({std::move(own), std::move(*writer), {}});
}

void disk_writer::place(snapshot_write_job& write_job) {
  if (write_job.done) write_job.done = disk_->commit_snapshot(std::move(write_job.writer));
  write_job.writer.reset();
  if (write_job.done) return listener_.stored(std::move(write_job.snap));
  const auto& why = write_job.done.error();
  if (why.code == storage::storage_errc::no_space && !queue_.has_snapshot() &&
      disk_->free_reserve_for(write_job.snap))
    return save(std::move(write_job.snap));
  listener_.on_snapshot_not_stored(write_job.snap.index, why);
}

void disk_writer::save(snapshot&& own) {
  if (const auto saved = disk_->save_snapshot(own); !saved)
    listener_.on_snapshot_not_stored(own.index, saved.error());
  else
    listener_.stored(std::move(own));
}

storage::result<void> disk_writer::keep(const incoming_chunk& c) {
  return disk_->store_incoming_chunk({c.part.index, c.part.term, c.part.total, c.part.content},
                                     c.offset, c.bytes.bytes());
}

void disk_writer::compact(log_index through) { (void)check(disk_->compact(through.next())); }

bool disk_writer::clear_damage_record() {
  const auto done = disk_->repaired();
  return !is_out_of_resources(done) && check(done);
}

void disk_writer::close() {
  if (disk_) (void)disk_->close();
  disk_.reset();
}

}  // namespace blixard::consensus
