#include "runtime/disks/io/idle_disk.hpp"

#include <fcntl.h>

#include <algorithm>
#include <chrono>
#include <map>
#include <memory>
#include <thread>
#include <utility>

#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/thread_watch.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/disks/files/direct_io.hpp"
#include "runtime/disks/files/extents.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/files/stamp.hpp"
#include "runtime/disks/files/stored_checksums.hpp"
#include "runtime/disks/io/block_repair.hpp"
#include "runtime/disks/io/idle_link.hpp"
#include "runtime/disks/io/mark_transfer.hpp"
#include "runtime/disks/replication/idle_work.hpp"

namespace blixard::disks {
namespace {

using replication::range_run;
using replication::range_runs;

std::uint64_t data_bytes_in(int fd, file_extent part) {
  std::uint64_t out = 0;
  for (data_extents all{fd, part}; const auto data = all.next();) out += data->end - data->begin;
  return out;
}

class real_idle_files final : public replication::idle_files {
 public:
  real_idle_files(const idle_disk& disk, const replication::idle_task& task)
      : disk_(disk), task_(task), bytes_(disk.who.disks.front().bytes) {
    with_change_map([](change_file&) {});
  }

  [[nodiscard]] bool has_failed(node_id node) const {
    return links_.contains(node) && links_.at(node).has_failed();
  }

  [[nodiscard]] node_id self() const override { return disk_.who.self; }
  [[nodiscard]] std::uint64_t ranges() const override { return ranges_in(bytes_); }

  result<replication::stamp> open(node_id node) override {
    if (node == self()) return read_stamp(disk_.directory);
    if (const auto known = opened_.find(node); known != opened_.end()) return known->second;
    auto& to = links_.try_emplace(node, disk_.who, disk_.cancelled).first->second;
    const auto replica = std::ranges::find(task_.rules.replicas, node, &replication::replica::node);
    return opened_[node] =
               to.open(node, node == task_.to ? task_.address : replica->address, task_.generation)
                   .map([&to] { return to.connection().remote_stamp(); });
  }

  result<std::optional<range_runs>> changes(node_id node) override {
    return links_.at(node).changes_since_common_mark(*changes_, bytes_).map([this](auto found) {
      if (task_.to) discarded_map_ = found.discarded_map;
      return found.runs;
    });
  }

  /// Progress is measured in the local file's data, because holes take no time.
  std::uint64_t expect(const std::optional<range_runs>& runs) override {
    left_ = runs ? 0 : data_bytes_in(disk_.fd, {0, bytes_});
    for (const auto& run : runs.value_or(range_runs{})) left_ += data_bytes_in(disk_.fd, of(run));
    meter_ = {left_, monotonic_ms()};
    if (!task_.to || !discarded_map_.empty()) disk_.progress({.discarded_map = discarded_map_});
    return left_;
  }

  result<checksums> read(range_run ranges, std::span<const node_id> others) override {
    if (disk_.cancelled) return tl::unexpected(make_error(errc::cancelled, "it was cancelled"));
    const auto began_ms = monotonic_ms();
    const auto [at, end] = of(ranges);
    for (const auto node : others) {
      if (auto ok = await_replies(node); !ok) return tl::unexpected(ok.error());
      links_.at(node).send({.what = verb::checksums, .offset = at, .length = end - at});
    }
    checksums out{.of = {block_sums_of(disk_.fd, {at, end}, scratch_)}};
    out.anomalies = anomalies_ =
        anomalies_in(disk_.directory, *changes_, ranges.first, out.of.front());
    auto next = std::min(next_data(disk_.fd, end), bytes_);
    for (const auto node : others) {
      const auto there = links_.at(node).await_checksums(out.of.emplace_back(ranges.count));
      if (!there) return tl::unexpected(there.error());
      next = std::min(next, *there);
    }
    out.next = std::max(ranges.end(), next / range_bytes);
    report_progress({at, end});
    // A verification leaves the drives to the guests for half of the time.
    if (!task_.to) sleep_ms(std::min<std::uint64_t>(monotonic_ms() - began_ms, 200));
    if (out.anomalies.empty()) return out;
    return check_data_file(disk_.directory, disk_.fd, bytes_).map([&out] { return out; });
  }

  result<block_sum> look_up(node_id node, std::uint64_t range) override {
    const auto stored = stored_checksum_of(disk_.directory, *changes_, range);
    return links_.at(node)
        .call({.what = verb::is_unchanged, .offset = stored.mark, .length = range})
        .map([&](const idle_link::reply& r) { return r.head.length != 0 ? stored.sum : 0; });
  }

  result<bool> repair(const replication::repair_step& step) override {
    const auto at = step.block.index * range_bytes;
    const auto length = of({step.block.index, 1}).end - at;
    if (step.source == self()) {
      const auto block = std::span{scratch_}.first(length);
      if (!read_at(disk_.fd, at, block) || !step.fix.accepts(block_sum_of(block))) return false;
      return links_.at(step.target)
          .call({.what = verb::repair, .offset = at, .length = step.fix.damaged},
                slice::copy_of(block))
          .map([](const idle_link::reply& r) { return r.head.length != 0; });
    }
    const auto block =
        links_.at(step.source).call({.what = verb::read, .offset = at, .length = length});
    if (!block || block->body.size() != length) return false;
    // Other readers may be at work, but can only gain from this write.
    const unique_fd data{::open((disk_.directory + "/data").c_str(), O_RDWR | O_CLOEXEC)};
    bool is_done = false;
    with_change_map([&](change_file& changes) {
      const repair_target to{disk_.directory, data.get(), changes};
      is_done = repair_block(to, at, block->body.bytes(), step.fix).value_or(false);
      changes.close();
    });
    return is_done;
  }

  result<> copy(node_id to, std::uint64_t range, replication::treatment how) override {
    const auto [at, end] = of({range, 1});
    const bool saves = how == replication::treatment::save;
    auto& link = links_.at(to);
    const bool is_hole = !saves && next_data(disk_.fd, at) >= end;
    if (auto ok = pace(to, is_hole ? 0 : end - at); !ok) return ok;
    if (is_hole) {
      link.send({.what = verb::zeroes, .offset = at, .length = end - at});
      return {};
    }
    const aligned_buffer block{end - at};
    const auto parts = read_readable_parts(disk_.fd, at, block.bytes());
    const bool is_whole = !parts.empty() && parts[0].end - parts[0].begin == end - at;
    const auto is_reported = [range](const auto& a) { return a.range == range && a.is_damage(); };
    if (!is_whole && std::ranges::none_of(anomalies_, is_reported))
      return tl::unexpected(make_error(errc::internal, replication::source_is_damaged));
    for (const auto& part : parts)
      link.send({.what = saves && is_whole ? verb::repair : verb::write,
                 .offset = part.begin,
                 .length = saves && is_whole ? replication::any_content : 0},
                block.share().sub(part.begin - at, part.end - part.begin));
    return {};
  }

  /// A target's writes must have succeeded before it is stamped as complete.
  result<> write_stamp(node_id node, const replication::stamp& mark) override {
    if (node == self())
      return last_written(disk_.directory).and_then([&](std::uint64_t writer) {
        return disks::write_stamp(disk_.directory, mark, writer);
      });
    if (auto ok = await_replies(node); !ok) return ok;
    links_.at(node).send(
        {.what = verb::stamp, .offset = mark.generation, .length = encode_stamp_state(mark)});
    return await_replies(node);
  }

  result<> send_marks(node_id to) override {
    auto& link = links_.at(to);
    if (auto ok = await_replies(to); !ok) return ok;
    with_change_map([&link](change_file& changes) {
      send_kept_marks(changes, 0,
                      [&](const message& m, slice body) { link.send(m, std::move(body)); });
    });
    return await_replies(to);
  }

  result<> send_checksums(node_id to) override {
    for (std::uint64_t at = 0;;) {
      const auto part = read_list_part(disk_.directory, at);
      if (!part) break;
      const auto got =
          links_.at(to).call({.what = verb::store_checksums, .offset = at}, slice::copy_of(*part));
      if (!got) return tl::unexpected(got.error());
      if (got->head.length == 0) break;
      at += part->size();
    }
    return {};
  }

  result<> begin_checksums(std::span<const node_id> others) override {
    const auto mark = new_checksums_mark();
    const auto spared = mark_of_checksums(disk_.directory);
    with_change_map([&](change_file& changes) {
      changes.keep(mark, spared);
      changes.close();
    });
    list_ = std::make_unique<checksum_list>(disk_.directory, mark);
    for (const auto node : others) {
      links_.at(node).send({.what = verb::keep, .offset = mark, .length = spared});
      links_.at(node).send({.what = verb::mark});
      if (auto ok = await_replies(node); !ok) return ok;
    }
    return {};
  }

  void add_checksums(std::uint64_t first, std::span<const block_sum> agreed,
                     std::uint64_t holes) override {
    list_->add_agreed(first, agreed, task_.rules.chosen ? nullptr : changes_.get());
    list_->add(first + agreed.size(), holes, block_sum_of_hole());
  }

  void keep_checksums() override { list_->keep(); }

 private:
  static void sleep_ms(std::uint64_t ms) {
    const thread_watch::idle waiting;
    std::this_thread::sleep_for(std::chrono::milliseconds{ms});
  }

  [[nodiscard]] file_extent of(range_run r) const noexcept {
    return {r.first * range_bytes, std::min(r.end() * range_bytes, bytes_)};
  }

  /// Loads the map again, because other readers of the replica may have added marks.
  void with_change_map(const std::function<void(change_file&)>& use) {
    const auto lock = lock_change_map(disk_.directory);
    changes_ = std::make_unique<change_file>(disk_.directory, bytes_);
    use(*changes_);
  }

  result<> await_replies(node_id node) {
    const auto began_ms = monotonic_ms();
    auto done = links_.at(node).await_replies().map([](const auto&) {});
    // On average, a range of the burst has waited for half of that time.
    if (in_flight_ != 0)
      window_.arrived(std::exchange(in_flight_, 0), (monotonic_ms() - began_ms) / 2);
    return done;
  }

  void report_progress(file_extent read) {
    if (read.end <= read_until_) return;
    read_until_ = read.end;
    left_ -= std::min(left_, data_bytes_in(disk_.fd, read));
    if (meter_.update(left_, monotonic_ms()))
      disk_.progress({meter_.percent(), meter_.seconds_left(), discarded_map_});
  }

  /// Waits until the window and the bandwidth limit allow `bytes` more.
  result<> pace(node_id to, std::uint64_t bytes) {
    if (in_flight_ >= window_.ranges() || pacer_.next_ms() > monotonic_ms()) {
      if (auto ok = await_replies(to); !ok) return ok;
      sleep_ms(pacer_.next_ms() - std::min(monotonic_ms(), pacer_.next_ms()));
    }
    ++in_flight_;
    pacer_.sent(bytes, disk_.bandwidth, monotonic_ms());
    return {};
  }

  const idle_disk& disk_;
  const replication::idle_task& task_;
  const std::uint64_t bytes_;
  std::unique_ptr<change_file> changes_;
  std::unique_ptr<checksum_list> list_;
  std::map<node_id, idle_link> links_;
  std::map<node_id, result<replication::stamp>> opened_;
  std::vector<replication::anomaly> anomalies_;  // of the last read()
  std::string discarded_map_;
  std::uint64_t left_ = 0;  // bytes of data
  std::uint64_t read_until_ = 0;
  replication::progress_meter meter_;
  replication::pacer pacer_;
  replication::copy_window window_;
  std::uint32_t in_flight_ = 0;  // ranges
  std::vector<std::byte> scratch_ = std::vector<std::byte>(range_bytes);
};

}  // namespace

tl::expected<void, error> run_idle_task(const idle_disk& disk, const replication::idle_task& task) {
  real_idle_files files{disk, task};
  (void)::posix_fadvise(disk.fd, 0, 0, POSIX_FADV_DONTNEED);  // read the drive
  const auto found = task.to ? copy_idle_disk(files, task) : verify_idle_disk(files, task);
  if (!found && files.has_failed(task.to) && !disk.cancelled)
    disk.progress({.failure = printable(found.error().message)});
  if (found && found->turn.bytes != 0) {
    disk.progress({.turn = found->turn});
    return tl::unexpected(make_error(errc::overloaded, "it waits for its turn"));
  }
  return found.map([&disk](const auto& result) { disk.progress({.result = result}); });
}

}  // namespace blixard::disks
