#include "runtime/disks/io/detached_replicator.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <optional>
#include <utility>

#include "messages/uuid.hpp"
#include "runtime/base/files/sparse.hpp"
#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/files/stamp.hpp"
#include "runtime/disks/io/checksums.hpp"
#include "runtime/disks/io/idle_link.hpp"
#include "runtime/disks/io/idle_verifier.hpp"
#include "runtime/disks/io/mark_transfer.hpp"
#include "runtime/disks/pools/pool_files.hpp"
#include "runtime/net/tls/tls_credentials.hpp"

namespace blixard::disks {
namespace {

constexpr std::uint64_t batch_bytes = 64 * range_bytes;  // compared per request

std::uint64_t data_bytes_in(int fd, file_extent part) {
  std::uint64_t out = 0;
  for (auto at = next_data(fd, part.begin); at < part.end;) {
    const auto end = std::max(at + 1, next_hole(fd, at, part.end));
    out += end - at;
    at = next_data(fd, end);
  }
  return out;
}

/// Copies one local disk to a replica on another node, over a single connection.
class copier {
 public:
  copier(const idle_disk& disk, const detached_replicator::task& t,
         const std::atomic<std::uint64_t>& bandwidth)
      : disk_(disk), task_(t), bandwidth_(bandwidth), to_(disk.who, disk.cancelled) {}

  /// `mark` is the stamp of the local replica.
  tl::expected<void, error> run(replication::stamp mark) {
    auto done = copy(mark);
    if (!done && to_.has_failed() && !disk_.cancelled)
      disk_.progress({.failure = printable(done.error().message)});
    return done;
  }

 private:
  using extents = std::vector<file_extent>;
  using condition = replication::stamp::condition;

  tl::expected<void, error> copy(replication::stamp mark) {
    if (auto ok = to_.open(task_.to, task_.address, task_.generation); !ok) return ok;
    if (auto ok = stamp({task_.generation + 1, condition::inconsistent}); !ok) return ok;
    const auto parts = parts_that_may_differ();
    if (!parts) return tl::unexpected(parts.error());
    if (auto ok = copy_parts(disk_.fd, *parts); !ok) return ok;
    if (to_.connection().has_change_maps())
      send_kept_marks(*load_change_map(), 0,
                      [this](const message& m, slice body) { to_.send(m, std::move(body)); });
    if (mark.status != condition::complete) {  // the disk has never been stamped
      mark = {.generation = task_.generation, .status = condition::complete};
      if (auto ok = write_stamp(disk_.directory, mark); !ok) return ok;
    }
    return stamp(mark);
  }

  [[nodiscard]] std::uint64_t bytes() const noexcept { return disk_.who.disks.front().bytes; }
  [[nodiscard]] std::unique_ptr<change_file> load_change_map() const {
    const auto lock = lock_change_map(disk_.directory);
    return std::make_unique<change_file>(disk_.directory, bytes());
  }

  tl::expected<extents, error> parts_that_may_differ() {
    const auto changed = to_.changes_since_common_mark(*load_change_map(), bytes());
    if (!changed) return tl::unexpected(changed.error());
    discarded_map_ = changed->discarded_map;
    if (!changed->runs) return extents{{0, bytes()}};
    extents out;
    for (const auto& run : *changed->runs)
      out.push_back({run.first * range_bytes, std::min(run.end() * range_bytes, bytes())});
    return out;
  }

  /// Progress is measured in the local file's data, because holes take no time.
  tl::expected<void, error> copy_parts(int fd, const extents& parts) {
    std::uint64_t left = 0;
    for (const auto& part : parts) left += data_bytes_in(fd, part);
    replication::progress_meter meter{left, monotonic_ms()};
    if (!discarded_map_.empty()) disk_.progress({.discarded_map = discarded_map_});
    for (const auto& part : parts)
      for (auto at = part.begin; at < part.end;) {
        const file_extent batch{at, std::min(at + batch_bytes, part.end)};
        if (auto ok = copy_batch(fd, at, batch.end - at); !ok) return ok;
        left -= std::min(left, data_bytes_in(fd, batch));
        if (meter.update(left, monotonic_ms()))
          disk_.progress({meter.percent(), meter.seconds_left(), discarded_map_});
        const auto next = std::min(next_data(fd, batch.end), remote_next_data_);
        at = std::max(batch.end, next / range_bytes * range_bytes);  // skip common holes
      }
    return {};
  }

  /// Waits until the bandwidth limit allows `bytes` more.
  tl::expected<void, error> pace(std::uint64_t bytes) {
    if (pacer_.next_ms() > monotonic_ms()) {
      if (auto ok = await_replies(); !ok) return ok;
      const auto now_ms = std::min(monotonic_ms(), pacer_.next_ms());
      std::this_thread::sleep_for(std::chrono::milliseconds{pacer_.next_ms() - now_ms});
    }
    pacer_.sent(bytes, bandwidth_, monotonic_ms());
    return {};
  }

  tl::expected<void, error> await_replies() {
    return to_.await_replies().map([](const auto&) {});
  }

  tl::expected<void, error> stamp(const replication::stamp& mark) {
    to_.send({.what = verb::stamp, .offset = mark.generation, .length = encode_stamp_state(mark)});
    return await_replies();
  }

  tl::expected<void, error> copy_batch(int fd, std::uint64_t at, std::uint64_t length) {
    std::vector<checksum> here(ranges_in(length));
    std::vector<checksum> there(here.size());
    to_.send({.what = verb::checksums, .offset = at, .length = length});
    if (auto ok = checksums_of(fd, at, length, here, range_); !ok) return ok;
    const auto next = to_.await_checksums(there);
    // What the target cannot read counts as different.
    if (!next && next.error().code != errc::internal) return tl::unexpected(next.error());
    remote_next_data_ = next.value_or(0);
    for (std::size_t i = 0; i < here.size(); ++i) {
      if (here[i] == there[i]) continue;
      const auto from = at + i * range_bytes;
      const auto how = replication::treatment_of(task_, from / range_bytes, shortened(here[i]),
                                                 shortened(there[i]));
      if (how == replication::treatment::leave) continue;
      const auto size = std::min<std::uint64_t>(range_bytes, at + length - from);
      if (auto ok = copy_range(from, size, how == replication::treatment::save); !ok) return ok;
    }
    return await_replies();
  }

  tl::expected<void, error> copy_range(std::uint64_t from, std::uint64_t size, bool saves) {
    if (!saves && next_data(disk_.fd, from) >= from + size) {
      to_.send({.what = verb::zeroes, .offset = from, .length = size});
      return {};
    }
    if (auto ok = pace(size); !ok) return ok;
    auto bytes = buffer::make(size);
    if (auto ok = read_at(disk_.fd, from, {bytes->data(), size}); !ok) return ok;
    const auto* begin = bytes->data();
    to_.send({.what = saves ? verb::repair : verb::write,
              .offset = from,
              .length = saves ? replication::any_content : 0},
             slice{std::move(bytes), begin, size});
    return {};
  }

  const idle_disk& disk_;
  const detached_replicator::task& task_;
  const std::atomic<std::uint64_t>& bandwidth_;
  idle_link to_;
  std::uint64_t remote_next_data_ = 0;  // from the last checksums reply
  std::string discarded_map_;
  replication::pacer pacer_;
  std::vector<std::byte> range_ = std::vector<std::byte>(range_bytes);
};

}  // namespace

detached_replicator::~detached_replicator() { stop(); }

void detached_replicator::stop() {
  {
    const std::scoped_lock lock{mutex_};
    stopping_ = cancelled_ = true;
  }
  changed_.notify_all();
  if (thread_.joinable()) thread_.join();
}

bool detached_replicator::is_wanted(const task& t) const {
  return std::ranges::find(tasks_, t) != tasks_.end();
}

void detached_replicator::set(cluster_id cluster, std::vector<task> all) {
  {
    const std::scoped_lock lock{mutex_};
    cluster_ = cluster;
    tasks_ = std::move(all);
    std::erase_if(finished_, [this](const task& t) { return !is_wanted(t); });
    std::erase_if(last_errors_, [this](const auto& n) {
      return std::ranges::find(tasks_, n.first, &task::key) == tasks_.end();
    });
    if (!is_wanted(current_)) cancelled_ = true;
    if (!tasks_.empty() && !stopping_ && !thread_.joinable())
      thread_ = std::thread{[this] { run(); }};
  }
  changed_.notify_all();
}

void detached_replicator::release(const std::string& disk) {
  std::unique_lock lock{mutex_};
  std::erase_if(tasks_, [&](const task& t) { return t.disk == disk; });
  if (current_.disk != disk) return;
  cancelled_ = true;
  changed_.wait(lock, [&] { return current_.disk != disk; });
}

void detached_replicator::run() {
  std::unique_lock lock{mutex_};
  const auto is_due = [this](const task& t) {
    return std::ranges::find(finished_, t) == finished_.end();
  };
  while (!stopping_) {
    const auto next = std::ranges::find_if(tasks_, is_due);
    if (next == tasks_.end()) {
      changed_.wait(lock);
      continue;
    }
    // NOLINTNEXTLINE(performance-unnecessary-copy-initialization): used after the unlock
    const task now = *next;
    current_ = now;
    cancelled_ = false;
    lock.unlock();
    const auto done = replicate(now);
    if (done) settings_.done(now);
    lock.lock();
    current_ = {};
    changed_.notify_all();
    if (done) {
      if (is_wanted(now)) finished_.push_back(now);
      continue;
    }
    if (done.error().code == errc::cancelled) continue;
    log_failure(now, done.error().message);
    // Move the failed task to the back, so that it does not block the others.
    if (const auto same = std::ranges::find(tasks_, now); same != tasks_.end())
      std::rotate(same, same + 1, tasks_.end());
    changed_.wait_for(lock, settings_.again, [&] { return stopping_ || !is_wanted(now); });
  }
}

/// Logs a failure unless it repeats the disk's previous one. Precondition: mutex_ is held.
void detached_replicator::log_failure(const task& t, const std::string& why) {
  auto text =
      t.to ? "cannot replicate disk " + t.key + " to node " + to_string(t.to) + " yet: " + why
           : "disk " + t.key + ": " + why;
  auto& last = last_errors_[t.key];
  if (text == last) return;
  settings_.log.info(text);
  last = std::move(text);
}

tl::unexpected<error> detached_replicator::report_unusable(const task& t, const char* why) const {
  settings_.unfit(t);
  return tl::unexpected(make_error(errc::invalid_state, why));
}

tl::expected<void, error> detached_replicator::replicate(const task& t) {
  const auto directory = directory_of(settings_.data_dir, t.disk);
  const auto path = directory + "/data";
  // A missing mount may be temporary, so it does not make the replica unfit.
  if (auto ok = check_disk_reachable(settings_.data_dir, t.disk); !ok) return ok;
  if (t.fresh_bytes != 0 && ::access(path.c_str(), F_OK) != 0) {
    const auto made = place_disk(settings_.data_dir, t.disk, t.pool).and_then([&] {
      return replica_file::open(settings_.data_dir, t.disk, t.fresh_bytes, {});
    });
    if (!made) return tl::unexpected(made.error());
  }
  const unique_fd data{::open(path.c_str(), O_RDONLY | O_CLOEXEC)};
  if (!data && errno == ENOENT) return report_unusable(t, "the disk is no longer on this node");
  struct stat info {};
  if (!data || ::fstat(data.get(), &info) != 0)
    return tl::unexpected(system_error("cannot open " + path));
  const bool only_checks = !t.to && t.verify == 0;
  const auto held =
      !only_checks ? take_read_lock(directory + "/lock") : tl::expected<unique_fd, error>{};
  if (!held) return tl::unexpected(held.error());
  const auto mark = read_stamp(directory);
  if (const auto* why = replication::why_unusable_as_source(mark, t.stamp); why != nullptr)
    return report_unusable(t, why);
  if (only_checks) return {};
  const auto owner = owner_in(directory);
  if (!owner) return tl::unexpected(owner.error());
  const auto bytes = static_cast<std::uint64_t>(info.st_size);
  writer_info who;
  who.self = settings_.self;
  {
    const std::scoped_lock lock{mutex_};
    who.cluster = cluster_;
  }
  who.tls = settings_.tls;
  who.disks.push_back({uuid_of(t.disk), bytes});
  who.owner = *owner;
  const auto progress = [&](const replication::idle_progress& now) {
    if (settings_.progress) settings_.progress(t, now);
  };
  const idle_disk disk{who, directory, data.get(), cancelled_, progress};
  if (t.to) return copier{disk, t, bandwidth_}.run(mark);
  return verify_idle_disk(disk, t).map([&](const auto& found) { progress({.verified = found}); });
}

}  // namespace blixard::disks
