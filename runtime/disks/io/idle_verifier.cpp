#include "runtime/disks/io/idle_verifier.hpp"

#include <fcntl.h>

#include <algorithm>
#include <chrono>
#include <memory>
#include <optional>
#include <thread>
#include <utility>
#include <vector>

#include "runtime/base/files/sparse.hpp"
#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/disks/files/stored_checksums.hpp"
#include "runtime/disks/io/block_repair.hpp"
#include "runtime/disks/io/idle_link.hpp"
#include "runtime/disks/replication/peer.hpp"

namespace blixard::disks {
namespace {

using replication::difference;
using replication::range_run;

/// The checksums of some ranges on both sides. A side that cannot be read has none.
struct both_sums {
  std::vector<checksum> local;
  std::vector<checksum> remote;
  std::uint64_t next_data = 0;  // both files have only holes up to here

  [[nodiscard]] bool is_read() const noexcept { return !local.empty() && !remote.empty(); }
};

/// Compares the local replica with one other.
class idle_scan {
 public:
  idle_scan(const idle_disk& disk, const replication::idle_task& task, node_id other, idle_link& to,
            replication::proposal& result)
      : disk_(disk),
        task_(task),
        bytes_(disk.who.disks.front().bytes),
        to_(to),
        result_(result),
        found_(result.found.emplace_back(replication::finding{.node = other})) {}

  /// Adds the checksums that agree to `list`, unless it is null.
  tl::expected<void, error> run(checksum_list* list, replication::progress_meter& meter,
                                std::uint64_t ranges_after) {
    if (task_.is_open) {
      const auto changed = to_.changes_since_common_mark(*load_changes(), bytes_);
      if (!changed) return tl::unexpected(changed.error());
      unsettled_ = changed->runs.value_or(replication::range_runs{});
    }
    const std::uint64_t ranges = ranges_in(bytes_);
    for (std::uint64_t at = 0; at < ranges && !found_.more;) {
      const auto began_ms = monotonic_ms();
      const auto count = std::min<std::uint64_t>(replication::compare_ranges_max, ranges - at);
      const auto next = scan({at, static_cast<std::uint32_t>(count)}, list);
      if (!next) return tl::unexpected(next.error());
      at = *next;
      found_.more = at < ranges && left_ >= replication::differences_max;
      if (meter.update(ranges - at + ranges_after, monotonic_ms()))
        disk_.progress({.percent = meter.percent()});
      // Leave the drives to the guests for half of the time.
      const auto rest_ms = std::min<std::uint64_t>(monotonic_ms() - began_ms, 200);
      std::this_thread::sleep_for(std::chrono::milliseconds{rest_ms});
    }
    result_.unreadable = std::max(result_.unreadable, unreadable_locally_);
    if (auto ok = overwrite_undecided(); !ok) return ok;
    found_.repaired = left_ == 0 && !found_.more && found_.differing + found_.unreadable != 0;
    return {};
  }

 private:
  [[nodiscard]] std::unique_ptr<change_file> load_changes() const {
    const auto lock = lock_change_map(disk_.directory);
    return std::make_unique<change_file>(disk_.directory, bytes_);
  }
  [[nodiscard]] std::uint64_t length_of(range_run r) const noexcept {
    return std::min(r.end() * range_bytes, bytes_) - r.first * range_bytes;
  }

  /// A read error on the other node has the code `internal`, and leaves the connection usable.
  tl::expected<both_sums, error> read(range_run r) {
    const auto at = r.first * range_bytes;
    both_sums out{std::vector<checksum>(r.count), std::vector<checksum>(r.count)};
    to_.send({.what = verb::checksums, .offset = at, .length = length_of(r)});
    if (!checksums_of(disk_.fd, at, length_of(r), out.local, scratch_)) out.local.clear();
    const auto next = to_.await_checksums(out.remote);
    if (!next && next.error().code != errc::internal) return tl::unexpected(next.error());
    if (!next) out.remote.clear();
    out.next_data = std::min({next.value_or(0), next_data(disk_.fd, at + length_of(r)), bytes_});
    return out;
  }

  /// Returns the next range to scan.
  // NOLINTNEXTLINE(misc-no-recursion): one level, to narrow down a failed read
  tl::expected<std::uint64_t, error> scan(range_run r, checksum_list* list) {
    const auto sums = read(r);
    if (!sums) return tl::unexpected(sums.error());
    const bool narrows = r.count > 1 && unreadable_locally_ + left_ < replication::differences_max;
    if (!sums->is_read() && !narrows) return on_unreadable(r, *sums).map([r] { return r.end(); });
    for (std::uint32_t i = 0; i < r.count; ++i) {
      tl::expected<void, error> done;
      if (!sums->is_read())
        done = scan({r.first + i, 1}, list).map([](auto) {});
      else if (sums->local[i] != sums->remote[i])
        done = on_difference(
            {task_.index, r.first + i, shortened(sums->local[i]), shortened(sums->remote[i]), {}});
      else if (list != nullptr)
        list->add(r.first + i, 1, shortened(sums->local[i]));
      if (!done) return tl::unexpected(done.error());
    }
    const auto next = sums->is_read() ? std::max(r.end(), sums->next_data / range_bytes) : r.end();
    if (list != nullptr) list->add(r.end(), next - r.end(), block_sum_of_hole());
    return next;
  }

  tl::expected<void, error> on_unreadable(range_run r, const both_sums& sums) {
    const bool is_local = sums.local.empty();
    const bool repairs = task_.repairs_damage && r.count == 1 && is_local != sums.remote.empty();
    const auto is_repaired = repairs ? repair(r.first, {}, is_local) : false;
    if (!is_repaired) return tl::unexpected(is_repaired.error());
    if (is_local) (*is_repaired ? result_.rewritten : unreadable_locally_) += r.count;
    if (sums.remote.empty()) found_.unreadable += r.count;
    if (sums.remote.empty() && !*is_repaired) left_ += r.count;
    return {};
  }

  tl::expected<void, error> on_difference(const difference& seen) {
    const auto stored = stored_checksum_of(disk_.directory, *load_changes(), seen.block);
    const auto there =
        to_.call({.what = verb::is_unchanged, .offset = stored.mark, .length = seen.block});
    if (!there) return tl::unexpected(there.error());
    const auto judged = replication::judge(seen, there->head.length != 0 ? stored.sum : 0,
                                           {disk_.who.self, found_.node}, found_);
    const auto has_block = [&](range_run r) { return seen.block - r.first < r.count; };
    if (!judged.damaged && std::ranges::any_of(unsettled_, has_block)) {
      ++found_.unsettled;
      return {};
    }
    if (found_.differing++ == 0) found_.first = seen.block;
    const auto is_repaired =
        judged.damaged && task_.repairs_damage
            ? repair(seen.block, {judged.first, judged.second}, judged.damaged == disk_.who.self)
            : false;
    if (!is_repaired) return tl::unexpected(is_repaired.error());
    if (*is_repaired) return {};
    ++left_;
    result_.differences.push_back(judged);
    undecided_.push_back(judged);
    return {};
  }

  /// As in the relay, a local replica that has shown damage overwrites nothing by its rank alone.
  tl::expected<void, error> overwrite_undecided() {
    if (!task_.overwrites || unreadable_locally_ != 0 || found_.intact != 0) return {};
    for (const auto& one : undecided_) {
      if (one.damaged) continue;
      const auto is_repaired = repair(one.block, {one.second, one.first}, false);
      if (!is_repaired) return tl::unexpected(is_repaired.error());
      if (!*is_repaired) continue;
      --left_;
      result_.differences.erase(std::ranges::find(result_.differences, one));
    }
    return {};
  }

  tl::expected<bool, error> repair(std::uint64_t range, replication::repair fix, bool is_local) {
    const auto at = range * range_bytes;
    const auto length = length_of({range, 1});
    const auto is_intact = [&fix](std::span<const std::byte> data) {
      return fix.intact == 0 || block_sum_of(data) == fix.intact;
    };
    if (!is_local) {
      const auto block = std::span{scratch_}.first(length);
      if (!read_at(disk_.fd, at, block) || !is_intact(block)) return false;
      return to_
          .call({.what = verb::repair, .offset = at, .length = fix.damaged}, slice::copy_of(block))
          .map([](const idle_link::reply& r) { return r.head.length != 0; });
    }
    const auto block = to_.call({.what = verb::read, .offset = at, .length = length});
    if (!block || block->body.size() != length || !is_intact(block->body.bytes())) return false;
    // Other readers may be at work, but can only gain from this write.
    const auto lock = lock_change_map(disk_.directory);
    change_file changes{disk_.directory, bytes_};
    const unique_fd data{::open((disk_.directory + "/data").c_str(), O_RDWR | O_CLOEXEC)};
    const auto is_done =
        repair_block({disk_.directory, data.get(), changes}, at, block->body.bytes(), fix.damaged);
    changes.close();
    return is_done.value_or(false);
  }

  const idle_disk& disk_;
  const replication::idle_task& task_;
  const std::uint64_t bytes_;
  idle_link& to_;
  replication::proposal& result_;
  replication::finding& found_;
  replication::range_runs unsettled_;  // where the last guest may have left unacknowledged writes
  std::vector<difference> undecided_;
  std::uint64_t left_ = 0;  // ranges of the other replica that still differ or are unreadable
  std::uint64_t unreadable_locally_ = 0;
  std::vector<std::byte> scratch_ = std::vector<std::byte>(range_bytes);
};

void keep_mark_locally(const idle_disk& disk, mark_id mark, mark_id spared) {
  const auto lock = lock_change_map(disk.directory);
  change_file changes{disk.directory, disk.who.disks.front().bytes};
  changes.keep(mark, spared);
  changes.close();
}

}  // namespace

tl::expected<replication::proposal, error> verify_idle_disk(const idle_disk& disk,
                                                            const replication::idle_task& task) {
  replication::proposal result{.what = replication::change::verify, .verify = task.verify};
  const auto mark = new_checksums_mark();
  const auto spared = mark_of_checksums(disk.directory);
  std::optional<checksum_list> list;
  const std::uint64_t ranges = ranges_in(disk.who.disks.front().bytes);
  auto ranges_after = ranges * task.others.size();
  replication::progress_meter meter{ranges_after, monotonic_ms()};
  auto skipped = make_error(errc::unavailable, "no other replica matches the cluster's record");
  for (const auto& other : task.others) {
    ranges_after -= ranges;
    idle_link to{disk.who, disk.cancelled};
    const auto opened = to.open(other.node, other.address, task.generation);
    if (!opened) skipped = opened.error();
    if (!opened || !replication::proves(to.connection().remote_stamp(), other)) continue;
    const bool is_first = !list;
    if (is_first) {
      disk.progress({});
      keep_mark_locally(disk, mark, spared);
      list.emplace(disk.directory, mark);
    }
    to.send({.what = verb::keep, .offset = mark, .length = spared});
    const auto done = to.call({.what = verb::mark}).and_then([&](const auto&) {
      return idle_scan{disk, task, other.node, to, result}.run(is_first ? &*list : nullptr, meter,
                                                               ranges_after);
    });
    if (!done) return tl::unexpected(done.error());
  }
  if (result.found.empty() || disk.cancelled) return tl::unexpected(skipped);
  if (replication::have_agreed(result, task.others_with_data)) list->keep();
  return result;
}

}  // namespace blixard::disks
