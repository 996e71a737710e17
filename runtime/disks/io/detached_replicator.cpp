#include "runtime/disks/io/detached_replicator.hpp"

#include <fcntl.h>
#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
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
#include "runtime/disks/io/link.hpp"
#include "runtime/disks/io/mark_transfer.hpp"
#include "runtime/disks/pools/pool_files.hpp"
#include "runtime/net/tls/tls_credentials.hpp"

namespace blixard::disks {
namespace {

constexpr std::uint64_t batch_bytes = 64 * range_bytes;  // compared per request
constexpr std::uint64_t silence_ms = 15'000;
constexpr int poll_interval_ms = 200;  // how often to check for cancellation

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
  struct controls {
    const std::atomic<bool>& cancelled;
    const std::atomic<std::uint64_t>& bandwidth;
    std::function<void(const replication::idle_progress&)> progress;
  };
  copier(const writer_info& who, std::string directory, controls c)
      : directory_(std::move(directory)), controls_(std::move(c)), to_(who, scratch_) {
    if (who.tls) scratch_.make();
  }

  /// `mark` is the stamp of the local replica.
  tl::expected<void, error> run(const detached_replicator::task& t, const unique_fd& data,
                                std::uint64_t bytes, replication::stamp mark) {
    if (auto ok = to_.dial(t.to, t.address, t.generation); !ok) return ok;
    if (auto ok = until([this] { return to_.now() == link::state::ready; }); !ok) return ok;
    if (auto ok = stamp({t.generation + 1, replication::stamp::condition::inconsistent}); !ok)
      return ok;
    const auto parts = parts_that_may_differ(bytes);
    if (!parts) return tl::unexpected(parts.error());
    if (auto ok = copy_parts(data.get(), *parts); !ok) return ok;
    if (to_.has_change_maps())
      send_kept_marks(*load_change_map(bytes), 0,
                      [this](const message& m, slice body) { send(m, std::move(body)); });
    if (mark.status !=
        replication::stamp::condition::complete) {  // the disk has never been stamped
      mark = {.generation = t.generation, .status = replication::stamp::condition::complete};
      if (auto ok = write_stamp(directory_, mark); !ok) return ok;
    }
    return stamp(mark);
  }

 private:
  using extents = std::vector<file_extent>;

  [[nodiscard]] std::unique_ptr<change_file> load_change_map(std::uint64_t bytes) const {
    const auto lock = lock_change_map(directory_);
    return std::make_unique<change_file>(directory_, bytes);
  }

  /// Returns the changes on both sides since their newest common mark, or else the whole disk.
  tl::expected<extents, error> parts_that_may_differ(std::uint64_t bytes) {
    const extents whole{{0, bytes}};
    if (!to_.has_change_maps() || ranges_in(bytes) > UINT32_MAX) return whole;
    const auto local = load_change_map(bytes);
    const auto marks = local->marks();
    discarded_map_ = local->doubt();
    if (marks.empty()) return whole;
    send({.what = verb::changes}, slice::copy_of(std::as_bytes(std::span{marks})));
    if (auto ok = await_replies(); !ok) return tl::unexpected(ok.error());
    if (common_mark_ == 0) discarded_map_ = printable(remote_changes_.text());
    const auto here = local->changes_since(common_mark_);
    const auto there = runs_in(words_in(remote_changes_.bytes()), ranges_in(bytes));
    if (!here || !there) return whole;
    extents out;
    for (const auto& run : replication::merged(*here, *there))
      out.push_back({run.first * range_bytes, std::min(run.end() * range_bytes, bytes)});
    return out;
  }

  /// Progress is measured in the local file's data, because holes take no time.
  tl::expected<void, error> copy_parts(int fd, const extents& parts) {
    std::uint64_t left = 0;
    for (const auto& part : parts) left += data_bytes_in(fd, part);
    replication::progress_meter meter{left, monotonic_ms()};
    if (!discarded_map_.empty()) controls_.progress({.discarded_map = discarded_map_});
    for (const auto& part : parts)
      for (auto at = part.begin; at < part.end;) {
        const file_extent batch{at, std::min(at + batch_bytes, part.end)};
        if (auto ok = copy_batch(fd, at, batch.end - at); !ok) return ok;
        left -= std::min(left, data_bytes_in(fd, batch));
        if (meter.update(left, monotonic_ms()))
          controls_.progress({meter.percent(), meter.seconds_left(), discarded_map_});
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
    pacer_.sent(bytes, controls_.bandwidth, monotonic_ms());
    return {};
  }

  /// Sends queued requests and processes replies until `is_done` returns true.
  template <class F>
  tl::expected<void, error> until(F&& is_done) {
    for (auto last_activity_ms = monotonic_ms(); !is_done();) {
      if (controls_.cancelled)
        return tl::unexpected(make_error(errc::cancelled, "the task was cancelled"));
      if (monotonic_ms() - last_activity_ms > silence_ms)
        return tl::unexpected(make_error(errc::timeout, "it does not answer"));
      if (to_.wants_flush())
        if (auto ok = to_.flush(); !ok) return ok;
      pollfd one{to_.fd(), to_.events(), 0};
      if (::poll(&one, 1, poll_interval_ms) <= 0) continue;
      if (auto ok = to_.turn(); !ok) return ok;
      last_activity_ms = monotonic_ms();
      if (auto ok = read_replies(); !ok) return ok;
    }
    return {};
  }

  tl::expected<void, error> read_replies() {
    while (to_.now() == link::state::ready) {
      const auto next = to_.next();
      if (!next) return tl::unexpected(next.error());
      if (!*next) break;
      const auto& [head, body] = **next;
      if (head.what == verb::alive) continue;
      if (head.result != errc::ok)
        return tl::unexpected(make_error(
            head.result, std::string{reinterpret_cast<const char*>(body.data()), body.size()}));
      if (head.what == verb::checksums && body.size() == remote_sums_.size() * checksum_bytes)
        std::memcpy(remote_sums_.data(), body.data(), body.size());
      if (head.what == verb::checksums) remote_next_data_ = head.offset;
      if (head.what == verb::changes) {
        common_mark_ = head.offset;
        remote_changes_ = slice::copy_of(body);
      }
      --outstanding_;
    }
    return {};
  }

  void send(const message& m, slice body = {}) {
    ++outstanding_;
    to_.send(m, std::move(body));
  }
  tl::expected<void, error> await_replies() {
    return until([this] { return outstanding_ == 0; });
  }

  tl::expected<void, error> stamp(const replication::stamp& mark) {
    send({.what = verb::stamp, .offset = mark.generation, .length = encode_stamp_state(mark)});
    return await_replies();
  }

  tl::expected<void, error> copy_batch(int fd, std::uint64_t at, std::uint64_t length) {
    std::vector<checksum> here(ranges_in(length));
    remote_sums_.assign(here.size(), {});
    send({.what = verb::checksums, .offset = at, .length = length});
    if (auto ok = checksums_of(fd, at, length, here, range_); !ok) return ok;
    if (auto ok = await_replies(); !ok) return ok;
    for (std::size_t i = 0; i < here.size(); ++i) {
      if (here[i] == remote_sums_[i]) continue;
      const auto from = at + i * range_bytes;
      const auto size = std::min<std::uint64_t>(range_bytes, at + length - from);
      if (next_data(fd, from) >= from + size) {
        send({.what = verb::zeroes, .offset = from, .length = size});
        continue;
      }
      if (auto ok = pace(size); !ok) return ok;
      auto bytes = buffer::make(size);
      if (auto ok = read_at(fd, from, {bytes->data(), size}); !ok) return ok;
      const auto* begin = bytes->data();
      send({.what = verb::write, .offset = from}, slice{std::move(bytes), begin, size});
    }
    return await_replies();
  }

  const std::string directory_;
  const controls controls_;
  net::tls_scratch scratch_;
  link to_;
  std::size_t outstanding_ = 0;
  std::vector<checksum> remote_sums_;
  std::uint64_t remote_next_data_ = 0;    // from the last checksums reply
  replication::mark_id common_mark_ = 0;  // this and the next: from the changes reply
  slice remote_changes_;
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
  settings_.note(text);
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
  const auto held = t.to ? take_read_lock(directory + "/lock") : tl::expected<unique_fd, error>{};
  if (!held) return tl::unexpected(held.error());
  const auto mark = read_stamp(directory);
  if (const auto* why = replication::why_unusable_as_source(mark, t.stamp); why != nullptr)
    return report_unusable(t, why);
  if (!t.to) return {};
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
  return copier{who, directory, {cancelled_, bandwidth_, progress}}.run(t, data, bytes, mark);
}

}  // namespace blixard::disks
