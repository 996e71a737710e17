// The guard's part in --drives: errors of the local drive, stored checksums, and repairs.
#include <algorithm>
#include <string>
#include <utility>

#include "tests/sim/disks/guard.hpp"
#include "tests/sim/disks/guard_requests.hpp"
#include "tests/sim/disks/host.hpp"
#include "tests/sim/failure.hpp"

namespace blixard::sim::disks {
namespace {

bool is_unchanged(const world& w, const host& h, std::uint64_t mark, std::uint64_t range) {
  const auto kept = h.file.kept.find(mark);
  return kept != h.file.kept.end() &&
         (!kept->second.contains(range) || w.o.environment_bug == mutant::checksums_outlive_writes);
}

/// Models disks::repair_block(). Returns false if the range is not as `fix` says.
bool repair_range(world& w, host& h, std::uint64_t range, std::vector<record> data,
                  replication::repair fix) {
  const auto first = range * cells_per_range;
  const auto old = h.file.read(first, cells_per_range);
  if (fix.damaged == replication::unreadable_sum) {
    for (std::size_t i = 0; i < cells_per_range; ++i)
      if (h.file.can_read(first + i, 1)) data[i] = old[i];
  } else if (fix.damaged != replication::any_content &&
             (!h.file.can_read(first, cells_per_range) || w.sum_of(old) != fix.damaged)) {
    return false;
  } else if (!h.file.has_flaw_in(range) && w.state.latest().vm.verifying().chosen() == 0) {
    throw failure("a repair overwrites only damage",
                  "range " + std::to_string(range) + " on host " + std::to_string(h.id.value()));
  }
  h.file.announce({range, 1});
  h.file.write(first, data);
  h.file.sync();
  return true;
}

}  // namespace

// --- the local drive

bool guard::fails(task on_error) {
  if (!host_.drive_failed && !std::exchange(host_.fails_once, false)) return false;
  const bool hangs = host_.drive_failed && host_.hangs;
  later(hangs ? replication::hung_ms * ms : 1, [this, hangs, on_error = std::move(on_error)] {
    if (core_->drive_failed("input/output error", hangs, now_ms()) &&
        !std::exchange(has_lost_drive_, true))
      is_holding_ = true;
    on_error();
    act();
  });
  return true;
}

/// A guest that gets an error crashes.
void guard::on_guest_error() {
  if (!guest_.runs()) return;
  const auto in_sync = std::ranges::count(
      last_decision_.replicas, replication::replica_state::in_sync, &replication::replica::state);
  if (world_.lag == 0 && in_sync > 1 && !core_->is_finished() &&
      last_decision_.opener != replication::any_may_be_newest)
    throw failure("a guest outlives its drive", "on host " + std::to_string(host_.id.value()));
  kill_guest();
}

/// The guest reads a cell that the local drive cannot.
void guard::read_bad_cell() {
  if (host_.file.bad.empty() || has_lost_drive_ || !lets_run_ || !guest_.runs()) return;
  const auto cell =
      std::next(host_.file.bad.begin(), std::ptrdiff_t(world_.chance.below(host_.file.bad.size())));
  if (host_.file.can_read(cell->first, 1)) return;
  core_->unreadable({cell->first / cells_per_range, 1}, now_ms());
  act();
}

bool guard::is_unreadable(const replication::action& a) {
  if (host_.can_read(a.ranges)) return false;
  later(world_.takes(1 * ms), [this, a, c = links_[a.replica]] {
    if (!c->is_open) return;
    core_->failed_locally(a.replica, "the local disk cannot be read", now_ms());
    for (auto range = a.ranges.first; range < a.ranges.end(); ++range)
      if (!host_.can_read({range, 1})) core_->unreadable({range, 1}, now_ms());
    act();
  });
  return true;
}

// --- stored checksums

void guard::begin_checksums() {
  new_checksums_ = {.mark = world_.chance.next() | 1};
  world_.at_last_mark = host_.file.cached;
  auto& kept = host_.file.kept;
  std::erase_if(kept, [this](const auto& k) { return k.first != host_.file.checksums.mark; });
  kept[new_checksums_.mark];
  sharing_marks_.clear();
  share_kept_marks();
}

/// Sends the kept marks, in order with the writes, to each replica that has caught up.
void guard::share_kept_marks() {
  for (const auto& [node, c] : links_) {
    if (has_lost_drive_ || !c->is_greeted || !core_->gets_all_writes(node) ||
        sharing_marks_[node] == c)
      continue;
    sharing_marks_[node] = c;
    const auto adopt = [kept = host_.file.kept](host& h) { return h.file.kept = kept, true; };
    late_[node].put(
        [this, to = c, adopt] {
          ask(
              to, 1, adopt, [](bool) {}, order::before_later_ones);
        },
        false);
    send_late(node);
  }
}

replication::block_sum guard::required_sum(std::uint64_t range) const {
  const auto& [mark, sums] = host_.file.checksums;
  return is_unchanged(world_, host_, mark, range) && sums.contains(range) ? sums.at(range) : 0;
}

/// Reports the ranges of a job that do not have their stored checksums.
std::vector<replication::anomaly> guard::check(const replication::action& a,
                                               const cell_values& read) {
  std::vector<replication::anomaly> out;
  for (std::uint32_t i = 0; i < a.ranges.count; ++i)
    if (const auto required = required_sum(a.ranges.first + i);
        required != 0 && required != sum_at(read, i))
      out.push_back({a.ranges.first + i, sum_at(read, i), {required, true}});
  core_->found_anomalies(a.job, out);
  return out;
}

void guard::run_checksums_job(const replication::action& a) {
  const bool sends = a.what == replication::action::kind::send_checksums;
  if (!sends && is_unreadable(a)) return;
  const auto& list = host_.file.checksums;
  ask(
      links_[a.replica], world_.takes(1 * ms),
      [list, is_wanted = sends && host_.file.kept.contains(list.mark)](host& h) {
        if (is_wanted) h.file.checksums = list;
        return true;
      },
      [this, a, sends](bool) {
        if (!sends) check(a, read(a.ranges));
        core_->finished(a.job, 0, now_ms());
      });
}

void guard::look_up(const replication::action& a) {
  ask(
      links_[a.replica], world_.takes(1 * ms),
      [&w = world_, a, mark = host_.file.checksums.mark](const host& h) {
        return is_unchanged(w, h, mark, a.ranges.first);
      },
      [this, job = a.job, sum = required_sum(a.ranges.first)](bool there) {
        core_->looked_up(job, there ? sum : 0, now_ms());
      });
}

// --- repairs

/// A repair ends when its connection does, unless it has reached the local file.
void guard::end_cancelled_repair() {
  if (repair_link_ && !repair_link_->is_open) end_repair(false);
}

void guard::end_repair(bool is_done) {
  repair_link_.reset();
  core_->repaired(repair_job_, is_done, now_ms());
}

void guard::repair(const replication::action& a) {
  const auto c = repair_link_ = links_[a.replica];
  repair_job_ = a.job;
  task send = [this, a, c] {
    ask(
        c, world_.takes(5 * ms),
        [ranges = a.ranges](host& h) {
          return h.can_read(ranges) ? h.read(ranges) : cell_values{};
        },
        [this, a](const cell_values& data) { repair_locally(a, data); }, order::before_later_ones);
  };
  if (a.what == replication::action::kind::repair_remote) {
    const auto data = host_.read(a.ranges);
    if (!host_.can_read(a.ranges) || (a.fix.intact != 0 && world_.sum_of(data) != a.fix.intact))
      return end_repair(false);
    send = [this, &w = world_, a, c, data] {
      ask(
          c, w.takes(5 * ms),
          [&w, a, data](host& h) { return repair_range(w, h, a.ranges.first, data, a.fix); },
          [this](bool is_done) { end_repair(is_done); }, order::before_later_ones);
    };
  }
  late_[a.replica].put(std::move(send), false);
  send_late(a.replica);
}

void guard::repair_locally(const replication::action& a, const cell_values& data) {
  repair_link_.reset();
  if (data.empty() || (a.fix.intact != 0 && world_.sum_of(data) != a.fix.intact))
    return end_repair(false);
  if (fails([this] { end_repair(false); })) return;
  // The real repair reads, checks and then writes. A guest's write in between would be lost.
  const auto first = a.ranges.first * cells_per_range;
  later(world_.takes(5 * ms), [this, a, data, first, read = host_.file] {
    for (auto cell = first; cell < first + cells_per_range; ++cell)
      if (host_.file.cached[cell] > read.cached[cell])
        throw failure("no write races with a repair", "cell " + std::to_string(cell));
    const bool is_done =
        !host_.drive_failed && repair_range(world_, host_, a.ranges.first, data, a.fix);
    for (std::size_t i = 0; is_done && i < cells_per_range; ++i)
      if (host_.file.cached[first + i] != read.cached[first + i])
        world_.acknowledged.repaired(first + i, host_.file.cached[first + i]);
    end_repair(is_done);
    act();
  });
}

}  // namespace blixard::sim::disks
