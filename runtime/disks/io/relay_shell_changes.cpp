// The part of relay_shell that keeps the change maps: it sets marks, has the maps saved, and asks
// them where a returning replica may differ.
#include <algorithm>
#include <cerrno>
#include <string>
#include <utility>

#include "runtime/base/os/entropy.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/io/mark_transfer.hpp"
#include "runtime/disks/io/relay_shell.hpp"

namespace blixard::disks {

// ---------------------------------------------------------------- marks

/// The first mark comes soon, because a replica without one is compared in full.
void relay_shell::schedule_checkpoint() {
  const bool is_first = !has_common_mark_ && relay_->may_set_mark();
  checkpoint_ms_ = std::min(checkpoint_ms_, now_ms_ + checkpoint_every_ms_ / (is_first ? 10 : 1));
}

/// Precondition: all actions have been run, so every write so far is on its way to the replicas.
void relay_shell::checkpoint() {
  checkpoint_ms_ = UINT64_MAX;
  if (closing_ || qemu_ended_ || !drive_error_.empty()) return;
  const bool is_first = !has_common_mark_;
  has_common_mark_ = relay_->may_set_mark();
  const bool is_useful =
      layout_.fits_in_a_run() &&
      std::ranges::any_of(connections_, [](const auto& w) { return w->to.is_ready(); });
  const replication::mark_id mark = has_common_mark_ && is_useful ? random_bits() | 1 : 0;
  for (std::size_t i = 0; i < files_.size(); ++i) {
    auto& file = files_[i];
    const auto disk = static_cast<std::uint8_t>(i);
    if (file.changes->is_idle() && !(is_first && mark != 0)) continue;
    checkpoint_ms_ = now_ms_ + checkpoint_every_ms_;
    if (std::exchange(file.is_saving_changes, true)) continue;
    if (mark != 0) file.changes->set_mark(mark);
    for (const auto& o : ops_)
      if (o.now == op::step::write && o.part.disk == disk)
        (void)file.changes->record(o.part.offset, o.part.length);
    send_mark(disk, mark);
    io_.run(first_checkpoint_tag + disk, [&file, &changes = *file.changes] {
      changes.checkpoint();
      return check_data_file(file.directory, file.data.fd.get(), file.data.bytes) ? 0 : EIO;
    });
  }
}

void relay_shell::on_checkpoint_saved(std::uint32_t disk, int code) {
  files_[disk].is_saving_changes = false;
  if (code == 0) return;
  if (const auto whole = check_data_files(files_); !whole) on_drive_error(whole.error());
}

/// Nothing waits for the replies. A replica that misses a mark still has the earlier ones.
void relay_shell::send_mark(std::uint8_t disk, replication::mark_id mark) {
  for (const auto& w : connections_)
    if (w->to.is_ready()) send_in_order(*w, {.what = verb::mark, .disk = disk, .offset = mark});
}

/// Sends a request behind the writes that an asynchronous replica lacks, and ignores its reply
/// unless it has an `op`.
void relay_shell::send_in_order(connection& w, message m, slice body) {
  if (m.op == 0) m.op = op_use::mark << op_use::shift;
  w.late.put({m, std::move(body), {}}, false);
  send_late(w);
}

// ---------------------------------------------------------------- kept marks

/// Precondition: as for checkpoint().
void relay_shell::keep_mark(const commands::kept_mark& wanted) {
  const auto is_writing = [](const op& o) { return o.now == op::step::write; };
  updates_.mark = wanted.mark;
  updates_.marking = relay_thread::mark_step::refused;
  changed_ = true;
  if (closing_ || qemu_ended_ || !drive_error_.empty() || !layout_.fits_in_a_run() ||
      std::ranges::any_of(ops_, is_writing))
    return;
  updates_.marking = relay_thread::mark_step::set;
  for (std::size_t i = 0; i < files_.size(); ++i)
    keep_mark_in(static_cast<std::uint8_t>(i), wanted);
}

void relay_shell::keep_mark_in(std::uint8_t disk, const commands::kept_mark& wanted) {
  if (!files_[disk].changes) return;
  checkpoint_ms_ = now_ms_;
  files_[disk].changes->keep(wanted.mark, wanted.spared);
  for (const auto& w : connections_) {
    w->has_kept_marks = w->has_kept_marks && relay_->gets_all_writes(w->node);
    if (w->has_kept_marks)
      send_in_order(
          *w, {.what = verb::keep, .disk = disk, .offset = wanted.mark, .length = wanted.spared});
  }
}

/// If the last checkpoint began before the mark was set, another one is needed.
void relay_shell::report_mark() {
  if (updates_.marking != relay_thread::mark_step::set) return;
  auto next = relay_thread::mark_step::saved;
  for (const auto& file : files_) {
    const auto is_saved = file.changes ? file.changes->is_saved(updates_.mark) : std::nullopt;
    if (is_saved == false && !closing_ && !qemu_ended_ && drive_error_.empty()) {
      if (!file.is_saving_changes) checkpoint_ms_ = now_ms_;
      return;
    }
    if (is_saved != true) next = relay_thread::mark_step::refused;
  }
  updates_.marking = next;
  changed_ = true;
}

/// Sends the kept marks to each replica that has caught up. Precondition: as for checkpoint().
void relay_shell::share_kept_marks() {
  if (!drive_error_.empty()) return;
  for (const auto& w : connections_) {
    if (w->has_kept_marks || !w->to.is_ready() || !relay_->gets_all_writes(w->node)) continue;
    w->has_kept_marks = true;
    for (std::size_t i = 0; i < files_.size(); ++i)
      if (files_[i].changes)
        send_kept_marks(
            *files_[i].changes, static_cast<std::uint8_t>(i),
            [&w](const message& m, slice body) { send_in_order(*w, m, std::move(body)); });
  }
}

// ---------------------------------------------------------------- listing the changes

void relay_shell::ask_for_changes(connection& w, job& j, std::uint64_t op_field) {
  for (std::size_t i = 0; i < files_.size() && layout_.fits_in_a_run(); ++i) {
    const auto disk = static_cast<std::uint8_t>(i);
    const auto* const changes = files_[i].changes.get();
    const auto marks = changes == nullptr ? std::vector<replication::mark_id>{} : changes->marks();
    if (marks.empty() || !w.to.is_ready()) {
      add_whole_disk(j, disk, changes == nullptr ? std::string{} : changes->doubt());
      continue;
    }
    ++j.left;
    w.to.send({.what = verb::changes, .disk = disk, .op = op_field},
              slice::copy_of(std::as_bytes(std::span{marks})));
  }
}

/// Adds the changes on both sides since the mark that the replica has chosen. Returns false if the
/// reply is invalid.
bool relay_shell::add_changes(job& j, const message_stream::received& m) {
  if (m.head.disk >= files_.size()) return false;
  auto* const changes = files_[m.head.disk].changes.get();
  const auto here = changes == nullptr ? std::nullopt : changes->changes_since(m.head.offset);
  if (!here) {
    const std::string why{reinterpret_cast<const char*>(m.body.data()), m.body.size()};
    add_whole_disk(j, m.head.disk, m.head.offset == 0 ? why : std::string{});
    return true;
  }
  const auto disk = layout_.ranges_of_disk(m.head.disk);
  const auto there = runs_in(words_in(m.body), disk.count);
  if (!there) return false;
  for (const auto& run : replication::merged(*here, *there))
    j.changed.push_back({disk.first + run.first, run.count});
  return true;
}

void relay_shell::add_whole_disk(job& j, std::uint8_t disk, const std::string& why) {
  j.changed.push_back(layout_.ranges_of_disk(disk));
  if (!why.empty()) j.discarded_map = printable(why);
  note("comparing all of " + files_[disk].directory + " with node " + to_string(j.replica) + ": " +
       (why.empty() ? "the replicas have no common mark" : "a change map was discarded: " + why));
}

}  // namespace blixard::disks
