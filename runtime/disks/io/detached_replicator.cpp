#include "runtime/disks/io/detached_replicator.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <optional>
#include <utility>

#include "messages/uuid.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/disk_entries.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/files/saved_blocks.hpp"
#include "runtime/disks/files/stamp.hpp"
#include "runtime/disks/io/damage_monitor.hpp"
#include "runtime/disks/io/idle_disk.hpp"
#include "runtime/disks/pools/pool_files.hpp"
#include "runtime/net/tls/tls_credentials.hpp"

namespace blixard::disks {
namespace {

bool task_uses(const replication::idle_task& t, const std::string& disk) {
  return !disk.empty() && (t.disk == disk || t.undone_from == disk);
}

}  // namespace

detached_replicator::detached_replicator(settings s)
    : settings_(std::move(s)),
      monitor_(std::make_unique<damage_monitor>(
          settings_.data_dir, writer_info{.self = settings_.self, .tls = settings_.tls})) {}

detached_replicator::~detached_replicator() { stop(); }

void detached_replicator::stop() {
  worker_.request_stop();
  {
    const std::scoped_lock lock{mutex_};
    update_lanes();
  }
  worker_.stop();
}

detached_replicator::lane& detached_replicator::lane_for(const task& t) {
  const bool is_local_and_long = t.rules.verify != 0 || !t.undone_from.empty();
  auto& [for_short_tasks, for_local_tasks, for_full_copies] = lanes_;
  if (t.turn == replication::turn_state::full_copy) return for_full_copies;
  return is_local_and_long ? for_local_tasks : for_short_tasks;
}

void detached_replicator::update_lanes() {
  for (auto& w : lanes_) {
    const auto wanted = std::ranges::find(tasks_, w.current);
    if (worker_.is_stopping() || wanted == tasks_.end())
      w.cancelled = true;
    else
      w.bandwidth = replication::stricter_limit(bandwidth_, wanted->bandwidth.bytes_per_second);
  }
}

void detached_replicator::set_bandwidth(std::uint64_t limit) {
  const std::scoped_lock lock{mutex_};
  bandwidth_ = limit;
  update_lanes();
}

bool detached_replicator::is_wanted(const task& t) const {
  return std::ranges::find(tasks_, t) != tasks_.end();
}

void detached_replicator::set(cluster_id cluster, std::vector<task> all) {
  const std::scoped_lock lock{mutex_};
  cluster_ = cluster;
  tasks_ = std::move(all);
  std::erase_if(finished_, [this](const task& t) { return !is_wanted(t); });
  std::erase_if(last_errors_, [this](const auto& n) {
    return std::ranges::find(tasks_, n.first, &task::key) == tasks_.end();
  });
  update_lanes();
  for (const auto& t : tasks_)
    if (auto& w = lane_for(t); !std::exchange(w.has_started, true))
      worker_.start_or_retry([this, &w] { run(w); });
  worker_.wake();
}

/// It does not wait after a stop, so the node stops its supervisor first.
void detached_replicator::release(const std::string& disk) {
  std::unique_lock lock{mutex_};
  const auto uses_disk = [&](const task& t) { return task_uses(t, disk); };
  std::erase_if(tasks_, uses_disk);
  update_lanes();
  worker_.wait(lock, worker::forever,
               [&] { return std::ranges::none_of(lanes_, uses_disk, &lane::current); });
}

void detached_replicator::run(lane& w) {
  std::unique_lock lock{mutex_};
  const auto is_due = [&](const task& t) {
    const auto is_in_the_way = [&t](const lane& other) {
      return task_uses(other.current, t.disk) || task_uses(other.current, t.undone_from);
    };
    return &lane_for(t) == &w && std::ranges::find(finished_, t) == finished_.end() &&
           std::ranges::none_of(lanes_, is_in_the_way);
  };
  while (!worker_.is_stopping()) {
    const auto next = std::ranges::find_if(tasks_, is_due);
    if (next == tasks_.end()) {
      worker_.wait(lock);
      continue;
    }
    // NOLINTNEXTLINE(performance-unnecessary-copy-initialization): used after the unlock
    const task now = *next;
    w.current = now;
    w.cancelled = false;
    update_lanes();
    lock.unlock();
    const auto done = replicate(now, w);
    if (done) settings_.done(now);
    lock.lock();
    w.current = {};
    worker_.wake();
    if (done) {
      if (is_wanted(now)) finished_.push_back(now);
      continue;
    }
    if (done.error().code == errc::cancelled) continue;
    log_failure(now, done.error().message);
    // Move the failed task to the back, so that it does not block the others.
    if (const auto same = std::ranges::find(tasks_, now); same != tasks_.end())
      std::rotate(same, same + 1, tasks_.end());
    worker_.wait(lock, settings_.again, [&] { return !is_wanted(now); });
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

/// Creates a disk from another one and a set of its saved blocks.
tl::expected<void, error> detached_replicator::undo(const task& t, const lane& w) {
  const auto from = directory_of(settings_.data_dir, t.undone_from);
  const auto to = directory_of(settings_.data_dir, t.disk);
  const auto path = to + "/filling";
  const auto held = take_read_lock(from + "/lock");
  if (!held) return tl::unexpected(held.error());
  const auto mark = read_stamp(from);
  if (!mark) return tl::unexpected(mark.error());
  if (const auto* why = replication::why_unusable_as_source(*mark, 0); why != nullptr)
    return tl::unexpected(make_error(errc::invalid_state, why));
  std::error_code missing;
  const view_source source{.bytes = std::filesystem::file_size(from + "/data", missing),
                           .file = from + "/data",
                           .mend = monitor_->mender_for(t.undone_from)};
  auto done = place_disk(settings_.data_dir, t.disk, t.pool)
                  .and_then([&] { return make_disk_directory(to); })
                  .and_then([&] { return disk_view::open(source, [&w] { return !w.cancelled; }); })
                  .and_then([&](disk_view view) {
                    return view.copy_to(path, [](auto, auto) { thread_watch::progress(); });
                  })
                  .and_then([&](bool) {
                    const unique_fd file{::open(path.c_str(), O_WRONLY | O_CLOEXEC)};
                    return put_back_blocks(from, t.saved_ms, file.get());
                  });
  if (done && ::rename(path.c_str(), (to + "/data").c_str()) != 0)
    done = tl::unexpected(system_error("cannot rename " + path));
  (void)::unlink(path.c_str());
  return done.and_then([&] { return sync_path(to); }).and_then([this] {
    return sync_path(settings_.data_dir + "/disks");
  });
}

tl::expected<void, error> detached_replicator::replicate(const task& t, const lane& w) {
  const auto directory = directory_of(settings_.data_dir, t.disk);
  const auto path = directory + "/data";
  // A missing mount may be temporary, so it does not make the replica unfit.
  if (auto ok = check_disk_reachable(settings_.data_dir, t.disk); !ok) return ok;
  if (!t.undone_from.empty() && ::access(path.c_str(), F_OK) != 0) return undo(t, w);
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
  const bool only_checks = !t.to && t.rules.verify == 0;
  const auto held =
      !only_checks ? take_read_lock(directory + "/lock") : tl::expected<unique_fd, error>{};
  if (!held) return tl::unexpected(held.error());
  const auto mark = read_stamp(directory);
  if (!mark) return tl::unexpected(mark.error());
  if (const auto* why = replication::why_unusable_as_source(*mark, t.stamp); why != nullptr)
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
  return run_idle_task({who, directory, data.get(), w.cancelled, w.bandwidth, progress}, t);
}

}  // namespace blixard::disks
