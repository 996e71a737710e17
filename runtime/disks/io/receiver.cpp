#include "runtime/disks/io/receiver.hpp"

#include <sys/stat.h>

#include <algorithm>
#include <utility>

#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/disk_entries.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/io/message_stream.hpp"

namespace blixard::disks {

receiver::~receiver() {
  std::unique_lock lock{mutex_};
  stopping_ = true;
  for (const auto& k : servers_) k->end();
  changed_.notify_all();
  changed_.wait(lock, [this] { return servers_.empty(); });
  const auto finished = std::move(finished_);
  lock.unlock();
}

void receiver::serve(node_id from, std::unique_ptr<net::byte_stream> stream) {
  std::list<std::unique_ptr<replica_server>> finished;  // joined after the unlock
  const std::scoped_lock lock{mutex_};
  finished.swap(finished_);
  if (stopping_) return;
  if (servers_.size() >= settings_.connections_max) {
    message_stream to{std::move(stream)};
    to.send({.what = verb::open, .result = errc::overloaded},
            slice::copy_of("this node has too many replication connections"));
    (void)to.flush();
    return;
  }
  replica_server_owner& owner = *this;
  servers_.push_back(std::make_unique<replica_server>(owner, settings_.data_dir, settings_.each,
                                                      from, std::move(stream)));
  if (servers_.back()->start()) return;
  settings_.log.info("node " + to_string(from) +
                     " cannot write to replicas on this node: a thread could not be started");
  servers_.pop_back();
}

void receiver::close_connections_of(node_id writer) {
  const std::scoped_lock lock{mutex_};
  for (const auto& k : servers_)
    if (k->writer() == writer) k->end();
  changed_.notify_all();
}

void receiver::close_unreachable_replicas() {
  std::unique_lock lock{mutex_};
  auto gone = writers_;
  lock.unlock();  // a faulty drive may block
  std::erase_if(gone, [this](const auto& writer) {
    struct stat unused {};  // access() succeeds on an XFS that has shut down
    return ::stat(directory_of(settings_.data_dir, writer.first).c_str(), &unused) == 0;
  });
  lock.lock();
  for (const auto& [uuid, writer] : writers_)
    if (gone.contains(uuid)) writer.by->end();
  changed_.notify_all();
}

std::size_t receiver::connections() const {
  const std::scoped_lock lock{mutex_};
  return servers_.size();
}

/// Stops the current writer of a disk, and waits until it has exited or `new_writer` is itself
/// being stopped. Returns false on timeout.
bool receiver::stop_writer(std::unique_lock<std::mutex>& lock, const std::string& uuid,
                           const replica_server* new_writer) {
  const auto found = writers_.find(uuid);
  if (found == writers_.end()) return true;
  found->second.by->end();
  changed_.notify_all();  // that writer may itself be waiting in this function
  const auto* former = found->second.by;
  return changed_.wait_for(lock, timeout, [&] {
    const auto now = writers_.find(uuid);
    return now == writers_.end() || now->second.by != former ||
           (new_writer != nullptr && new_writer->is_ending());
  });
}

tl::expected<void, error> receiver::claim(replica_server& by, const std::string& uuid,
                                          std::uint64_t generation) {
  if (settings_.place)
    if (auto placed = settings_.place(uuid); !placed) return placed;
  std::unique_lock lock{mutex_};
  for (auto found = writers_.find(uuid); found != writers_.end(); found = writers_.find(uuid)) {
    if (found->second.by == &by)
      return tl::unexpected(make_error(errc::invalid_argument, "the disk is already open"));
    if (found->second.generation > generation)
      return tl::unexpected(make_error(errc::conflict, "a newer writer has the replica open"));
    if (!stop_writer(lock, uuid, &by) || by.is_ending())
      return tl::unexpected(
          make_error(errc::unavailable, "an earlier writer's last write has not finished"));
  }
  writers_[uuid] = {&by, generation};
  return {};
}

tl::expected<unique_fd, error> receiver::release(const std::string& uuid) {
  std::unique_lock lock{mutex_};
  while (writers_.contains(uuid))
    if (!stop_writer(lock, uuid, nullptr))
      return tl::unexpected(make_error(
          errc::unavailable,
          "the last write to disk " + uuid + " has not finished: is the host's disk healthy?"));
  // mutex_ is still held, so no remote writer can claim the disk before the lock is taken.
  const auto directory = directory_of(settings_.data_dir, uuid);
  if (auto made = make_disk_directory(directory); !made) return tl::unexpected(made.error());
  return lock_replica(directory);
}

void receiver::ended(replica_server& k, const error& why) {
  // A writer that is refused retries every few seconds, and reports the reason itself.
  settings_.log.write(k.has_opened_a_disk() ? log_level::info : log_level::debug,
                      "node " + to_string(k.writer()) +
                          " has stopped writing to replicas on this node: " + why.message);
  const std::scoped_lock lock{mutex_};
  std::erase_if(writers_, [&k](const auto& w) { return w.second.by == &k; });
  const auto at = std::ranges::find(servers_, &k, &std::unique_ptr<replica_server>::get);
  finished_.splice(finished_.end(), servers_, at);
  changed_.notify_all();
}

}  // namespace blixard::disks
