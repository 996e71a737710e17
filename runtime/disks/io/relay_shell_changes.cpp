// The part of relay_shell that keeps the change maps: it sets marks, has the maps saved, and asks
// them where a returning replica may differ.
#include <algorithm>
#include <string>
#include <utility>

#include "runtime/base/os/entropy.hpp"
#include "runtime/base/text/text_table.hpp"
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
  if (closing_ || qemu_ended_) return;
  const bool is_first = !has_common_mark_;
  has_common_mark_ = relay_->may_set_mark();
  const bool is_useful =
      layout_.fits_in_a_run() &&
      std::ranges::any_of(connections_, [](const auto& w) { return w->to.has_change_maps(); });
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
    io_.run(first_checkpoint_tag + disk, [&changes = *file.changes] {
      changes.checkpoint();
      return 0;
    });
  }
}

/// Nothing waits for the replies. A replica that misses a mark still has the earlier ones.
void relay_shell::send_mark(std::uint8_t disk, replication::mark_id mark) {
  const message m{
      .what = verb::mark, .disk = disk, .op = op_use::mark << op_use::shift, .offset = mark};
  for (const auto& w : connections_) {
    if (!w->to.has_change_maps()) continue;
    w->late.put({m, {}, {}}, false);  // behind the writes that an asynchronous replica lacks
    send_late(*w);
  }
}

// ---------------------------------------------------------------- listing the changes

void relay_shell::ask_for_changes(connection& w, job& j, std::uint64_t op_field) {
  for (std::size_t i = 0; i < files_.size() && layout_.fits_in_a_run(); ++i) {
    const auto disk = static_cast<std::uint8_t>(i);
    const auto* const changes = files_[i].changes.get();
    const auto marks = changes == nullptr ? std::vector<replication::mark_id>{} : changes->marks();
    if (marks.empty() || !w.to.has_change_maps()) {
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
