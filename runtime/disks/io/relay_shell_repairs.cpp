// The part of relay_shell that deals with failing drives: it reads around unreadable blocks, runs
// repairs, keeps the stored checksums, and notices a drive that has failed or is slow.
#include <algorithm>
#include <cerrno>
#include <utility>

#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/io/relay_shell.hpp"

namespace blixard::disks {
namespace {

constexpr std::uint64_t note_reads_every_ms = 10'000;
constexpr std::uint64_t watch_every_ms = 500;
/// A drive is reported as slow if a request takes this long, and stays so for the second time.
constexpr std::uint64_t slow_request_ms = 2'000;
constexpr std::uint64_t slow_for_ms = 300'000;

}  // namespace

// ---------------------------------------------------------------- the local drive

/// Reports a failed write or sync.
void relay_shell::on_drive_error(const error& why, bool hangs) {
  if (why.code == errc::disk_full && drive_error_.empty()) return;
  may_have_updates_ = true;
  if (!relay_->drive_failed(why.message, hangs, now_ms_) || !drive_error_.empty()) return;
  drive_error_ = why.message;
  is_holding_ = true;
  note("the drive has failed: " + why.message);
  // Writes that wait for their turn never reach the file.
  for (std::uint32_t number = 0; number < ops_.size(); ++number)
    if (std::exchange(ops_[number].is_queued, false)) on_file_result(number, 0);
  queued_writes_ = 0;
}

void relay_shell::go_diskless() {
  note("continuing on the other replicas");
  is_holding_ = false;
  for (const auto& [number, code] : std::exchange(held_, {})) answer(number, code);
}

void relay_shell::watch_drives_soon() { watch_ms_ = std::min(watch_ms_, now_ms_ + watch_every_ms); }

/// Runs while requests are pending, and while a drive is reported as slow.
void relay_shell::watch_drives() {
  watch_ms_ = UINT64_MAX;
  auto oldest_ms = helper_->busy_since_ms().value_or(monotonic_ms()) - frozen_total_ms_;
  for (const auto& o : ops_)
    if (o.now != op::step::unused && !o.read_from && !o.is_held &&
        (o.awaits_file || !o.awaits_relay))
      oldest_ms = std::min(oldest_ms, o.since_ms);
  const auto waited_ms = now_ms_ - std::min(oldest_ms, now_ms_);
  if (waited_ms >= slow_request_ms) slow_until_ms_ = now_ms_ + slow_for_ms;
  if (waited_ms >= replication::hung_ms)
    on_drive_error(make_error(errc::timeout, "the drive below " + files_.front().directory +
                                                 " has not answered for a minute"),
                   true);
  std::vector<node_id> slow;
  if (now_ms_ < slow_until_ms_) slow.push_back(writer_.self);
  for (const auto& w : connections_) {
    if (w->waits_since_ms != 0 && w->last_activity_ms >= w->waits_since_ms + slow_request_ms)
      w->slow_until_ms = now_ms_ + slow_for_ms;
    if (now_ms_ < w->slow_until_ms) slow.push_back(w->node);
  }
  if (!slow.empty() || io_.in_flight() > 0 || !jobs_.empty()) watch_drives_soon();
  changed_ = std::exchange(updates_.slow, slow) != slow || changed_;
}

// ---------------------------------------------------------------- unreadable blocks

/// A file that has lost its end must not be repaired, because that would turn the rest into holes.
void relay_shell::on_unreadable(replication::range_run ranges) {
  if (!drive_error_.empty()) return;
  if (const auto whole = check_data_files(files_); !whole) return on_drive_error(whole.error());
  relay_->unreadable(ranges, now_ms_);
  may_have_updates_ = true;
}

/// Reads from the next remote replica that has the data, after the local read has failed.
void relay_shell::read_remote(std::uint32_t number) {
  auto& o = ops_[number];
  const auto ranges = layout_.ranges_of(o.part);
  const auto has_data = [&](const auto& w) {
    return w->to.now() == link::state::ready && relay_->can_read_from(w->node, ranges);
  };
  while (o.replicas_tried < connections_.size() && !has_data(connections_[o.replicas_tried]))
    ++o.replicas_tried;
  if (o.replicas_tried == connections_.size()) {
    log_failed_read(o, "no other replica has it");
    return answer(number, EIO);
  }
  auto& from = *connections_[o.replicas_tried++];
  log_failed_read(o, "reading from node " + to_string(from.node) + " instead");
  ++reads_;
  o.read_from = from.node;
  o.since_ms = now_ms_;
  send_in_order(from, {.what = verb::read,
                       .disk = o.part.disk,
                       .op = op_use::read << op_use::shift | number,
                       .offset = o.request.offset,
                       .length = o.request.length});
}

void relay_shell::on_remote_read(connection& w, std::uint32_t number,
                                 const message_stream::received& m) {
  if (number >= ops_.size() || ops_[number].read_from != w.node) return;
  auto& o = ops_[number];
  stop_reading(o);
  if (m.head.result != errc::ok || m.body.size() != o.request.length) {
    note("node " + to_string(w.node) + " cannot read the data either");
    return read_remote(number);
  }
  std::ranges::copy(m.body, o.request.data.bytes().begin());
  answer(number, 0);
}

void relay_shell::stop_reading(op& o) noexcept {
  o.read_from = {};
  --reads_;
}

/// Logs a failed local read. Rate-limited, because a failing disk produces many.
void relay_shell::log_failed_read(const op& o, const std::string& outcome) {
  if (!drive_error_.empty()) return;
  if (read_logged_ms_ != 0 && now_ms_ < read_logged_ms_ + note_reads_every_ms) return;
  read_logged_ms_ = now_ms_;
  updates_.unreadable = "cannot read byte " + std::to_string(o.request.offset) + " of " +
                        files_[o.part.disk].directory + "/data: " + outcome;
  note(updates_.unreadable);
}

// ---------------------------------------------------------------- stored checksums

void relay_shell::begin_checksums() {
  if (!layout_.fits_in_a_run()) return;
  const auto mark = new_checksums_mark();
  for (std::size_t disk = 0; disk < files_.size(); ++disk)
    keep_mark_in(static_cast<std::uint8_t>(disk), {mark, files_[disk].checksums_mark});
  new_checksums_mark_ = mark;
  (void)helper_->post({.what = local_job::kind::begin_list, .kept_mark = mark});
}

void relay_shell::keep_checksums() {
  for (auto& file : files_) file.checksums_mark = new_checksums_mark_;
  (void)helper_->post({.what = local_job::kind::keep_list});
}

void relay_shell::record_checksums(const job& j, std::uint64_t holes) {
  local_job list{.what = local_job::kind::add_to_list,
                 .ranges = j.ranges,
                 .holes = holes,
                 .accepts_damage = bool{relay_->decided().chosen}};
  for (std::size_t i = 0; i < j.local_sums.size(); ++i)
    list.agreed.push_back(j.local_sums[i] == j.remote_sums[i] ? j.local_sums[i] : 0);
  (void)helper_->post(std::move(list));
}

// ---------------------------------------------------------------- look-ups and repairs

// Each of these jobs has one step here and one on the other node:
//
//   send_checksums  a part of the list ──► store_checksums
//   look_up         the stored checksum ─► is_unchanged
//   repair_remote   the local data ──────► repair
//   repair_local    read ────────────────► repair_block()

void relay_shell::start_range_job(const action& a) {
  auto& j = jobs_.emplace_back(job{.number = a.job, .what = a.what, .replica = a.replica});
  j.ranges = a.ranges;
  j.fix = a.fix;
  if (auto* const w = find_connection(a.replica);
      w != nullptr && a.what == action::kind::send_checksums) {
    if (a.ranges.first == 0) w->next_checksums = {};
    j.last = w->next_checksums;
    return ask_helper(j, {.what = local_job::kind::read_list});
  }
  layout_.for_each_extent(a.ranges, [&j](const place& p, auto) { j.last = p; });
  if (a.what == action::kind::repair_local)
    return ask_replica(j, {.what = verb::read, .offset = j.last.offset, .length = j.last.length});
  const bool looks_up = a.what == action::kind::look_up;
  ask_helper(j, {.what = looks_up ? local_job::kind::look_up : local_job::kind::read_block});
}

void relay_shell::ask_replica(job& j, message m, slice body) {
  auto* const w = find_connection(j.replica);
  if (w == nullptr || w->to.now() != link::state::ready) return end_range_job(j, false);
  j.left = 1;
  m.disk = j.last.disk;
  m.op = op_use::job << op_use::shift | j.number;
  if (m.what == verb::store_checksums) return w->to.send(m, std::move(body));
  send_in_order(*w, m, std::move(body));
}

void relay_shell::ask_helper(job& j, local_job work) {
  work.number = j.number;
  work.where = j.last;
  work.fix = j.fix;
  j.is_local_done = false;
  if (!helper_->post(std::move(work))) end_range_job(j, false);
}

void relay_shell::on_range_reply(job& j, const message_stream::received& m) {
  j.left = 0;
  const bool is_ok = m.head.result == errc::ok;
  if (j.what != action::kind::repair_local) return end_range_job(j, is_ok && m.head.length != 0);
  if (!is_ok || m.body.size() != j.last.length) return end_range_job(j, false);
  ask_helper(j, {.what = local_job::kind::repair, .data = slice::copy_of(m.body)});
}

void relay_shell::on_range_result(job& j, local_result& r) {
  j.is_local_done = true;
  if (r.failure) {
    note(r.failure->message);
    if (j.what == action::kind::repair_local) on_drive_error(*r.failure);
  }
  if (j.what == action::kind::send_checksums && !r.chunks.empty()) {
    j.last.length = r.chunks.front().data.size();
    return ask_replica(j, {.what = verb::store_checksums, .offset = j.last.offset},
                       std::move(r.chunks.front().data));
  }
  if (j.what == action::kind::repair_local || !r.is_done) return end_range_job(j, r.is_done);
  j.agreed = r.stored.sum;
  if (j.what == action::kind::look_up)
    return ask_replica(j, {.what = verb::is_unchanged,
                           .offset = r.stored.mark,
                           .length = j.last.offset / range_bytes});
  ask_replica(j, {.what = verb::repair, .offset = j.last.offset, .length = j.fix.damaged},
              std::move(r.chunks.front().data));
}

void relay_shell::on_checksums_sent(const job& j, bool wants_more) {
  const auto next = wants_more ? place{j.last.disk, j.last.offset + j.last.length}
                               : place{static_cast<std::uint8_t>(j.last.disk + 1)};
  if (auto* const w = find_connection(j.replica)) w->next_checksums = next;
  relay_->finished(j.number, next.disk < files_.size() ? 1 : 0, now_ms_);
}

void relay_shell::end_range_job(const job& ended, bool is_done) {
  const auto j = ended;  // NOLINT(performance-unnecessary-copy-initialization): it is erased next
  std::erase_if(jobs_, [&j](const job& one) { return one.number == j.number; });
  may_have_updates_ = true;
  if (j.what == action::kind::send_checksums) return on_checksums_sent(j, is_done);
  if (j.what == action::kind::look_up)
    return relay_->looked_up(j.number, is_done ? j.agreed : 0, now_ms_);
  const bool is_local = j.what == action::kind::repair_local;
  if (is_done)
    note("repaired the block at byte " + std::to_string(j.last.offset) + " of " +
         files_[j.last.disk].directory + (is_local ? " from node " : " on node ") +
         to_string(j.replica));
  schedule_checkpoint();
  relay_->repaired(j.number, is_done, now_ms_);
}

}  // namespace blixard::disks
