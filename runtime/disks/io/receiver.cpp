#include "runtime/disks/io/receiver.hpp"

#include <algorithm>
#include <utility>

#include "runtime/base/os/system.hpp"
#include "runtime/disks/io/message_stream.hpp"

namespace blixard::disks {

receiver::~receiver() {
  std::unique_lock lock{mutex_};
  stopping_ = true;
  for (const auto& k : keepers_) k->end();
  changed_.notify_all();
  changed_.wait(lock, [this] { return keepers_.empty(); });
  const auto gone = std::move(gone_);
  lock.unlock();
}

void receiver::serve(node_id from, std::unique_ptr<net::byte_stream> stream) {
  std::list<std::unique_ptr<keeper>> gone;  // joined without the lock
  const std::scoped_lock lock{mutex_};
  gone.swap(gone_);
  if (stopping_) return;
  if (keepers_.size() >= settings_.connections_max) {
    message_stream to{std::move(stream)};
    to.send({.what = verb::open, .result = errc::overloaded},
            slice::copy_of("this node keeps copies for too many other nodes"));
    (void)to.flush();
    return;
  }
  keeper_owner& owner = *this;
  keepers_.push_back(
      std::make_unique<keeper>(owner, settings_.data_dir, settings_.each, from, std::move(stream)));
  if (keepers_.back()->start()) return;
  settings_.note("node " + to_string(from) +
                 " cannot write to copies on this node: a thread could not be started");
  keepers_.pop_back();
}

void receiver::end_those_of(node_id writer) {
  const std::scoped_lock lock{mutex_};
  for (const auto& k : keepers_)
    if (k->writer() == writer) k->end();
  changed_.notify_all();
}

std::size_t receiver::connections() const {
  const std::scoped_lock lock{mutex_};
  return keepers_.size();
}

/// Ends whoever writes to that disk. False: it does not end, or `for_whom` is to end itself.
bool receiver::await_end(std::unique_lock<std::mutex>& lock, const std::string& uuid,
                         const keeper* for_whom) {
  const auto found = writers_.find(uuid);
  if (found == writers_.end()) return true;
  found->second.by->end();
  changed_.notify_all();  // it may be waiting here, too
  const auto* former = found->second.by;
  return changed_.wait_for(lock, timeout, [&] {
    const auto now = writers_.find(uuid);
    return now == writers_.end() || now->second.by != former ||
           (for_whom != nullptr && for_whom->is_ending());
  });
}

tl::expected<void, error> receiver::claim(keeper& by, const std::string& uuid,
                                          std::uint64_t generation) {
  std::unique_lock lock{mutex_};
  for (auto found = writers_.find(uuid); found != writers_.end(); found = writers_.find(uuid)) {
    if (found->second.by == &by)
      return tl::unexpected(make_error(errc::invalid_argument, "the disk is open already"));
    if (found->second.generation > generation)
      return tl::unexpected(make_error(errc::conflict, "a newer writer has the copy"));
    if (!await_end(lock, uuid, &by) || by.is_ending())
      return tl::unexpected(
          make_error(errc::unavailable, "an earlier writer's last write has not finished"));
  }
  writers_[uuid] = {&by, generation};
  return {};
}

tl::expected<unique_fd, error> receiver::release(const std::string& uuid) {
  std::unique_lock lock{mutex_};
  while (writers_.contains(uuid))
    if (!await_end(lock, uuid, nullptr))
      return tl::unexpected(make_error(
          errc::unavailable,
          "the last write to disk " + uuid + " has not finished: is the host's disk healthy?"));
  // With mutex_ held: nobody can come in between.
  const auto directory = directory_of(settings_.data_dir, uuid);
  if (auto made = make_directory(directory); !made) return tl::unexpected(made.error());
  return lock_copy(directory);
}

void receiver::ended(keeper& k, const error& why) {
  settings_.note("node " + to_string(k.writer()) +
                 " has stopped writing to copies on this node: " + why.message);
  const std::scoped_lock lock{mutex_};
  std::erase_if(writers_, [&k](const auto& w) { return w.second.by == &k; });
  const auto at = std::ranges::find(keepers_, &k, &std::unique_ptr<keeper>::get);
  gone_.splice(gone_.end(), keepers_, at);
  changed_.notify_all();
}

}  // namespace blixard::disks
