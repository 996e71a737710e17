// The node's end of other nodes' disks: takes the connections of those that write copies here.
//
//   transport (I/O loop) ── on_stream ──► serve() ──► a keeper each, in a thread of its own
//
// A copy has one writer at a time, whoever it is: each holds the copy's lock (replica_file.hpp). A
// newer connection for a disk ends the older one and waits for its last write; so does release(),
// for a VM that is about to start here. What an older generation sends is refused while a newer
// one writes.
#pragma once

#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <list>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/disks/io/replica_server.hpp"

namespace blixard::disks {

class receiver final : keeper_owner {
 public:
  struct settings {
    std::string data_dir;
    std::size_t connections_max = 256;  // beyond: told so, and closed
    /// For the log, from any thread.
    std::function<void(const std::string&)> note = [](const std::string&) {};
    keeper::timeout each;
  };
  static constexpr std::chrono::seconds timeout{10};  // with a writer that is to end

  explicit receiver(settings s) : settings_(std::move(s)) {}
  /// Ends all, and waits for them.
  ~receiver();
  receiver(const receiver&) = delete;
  receiver& operator=(const receiver&) = delete;

  /// Any thread; returns at once.
  void serve(node_id from, std::unique_ptr<net::byte_stream> stream);

  /// Ends the connections of that node. Any thread; returns at once.
  void end_those_of(node_id writer);

  /// Nobody from elsewhere writes to this disk (id in text) from now on, as long as the result is
  /// held: it is the copy's lock, and may be inherited. Waits for the last write. Errors: conflict
  /// (somebody here has it), unavailable (a write does not end), those of the disk.
  [[nodiscard]] tl::expected<unique_fd, error> release(const std::string& uuid);

  [[nodiscard]] std::size_t connections() const;

 private:
  struct holder {
    keeper* by = nullptr;
    std::uint64_t generation = 0;
  };

  tl::expected<void, error> claim(keeper& by, const std::string& uuid,
                                  std::uint64_t generation) override;
  void ended(keeper& k, const error& why) override;
  [[nodiscard]] bool await_end(std::unique_lock<std::mutex>& lock, const std::string& uuid,
                               const keeper* for_whom);

  const settings settings_;
  mutable std::mutex mutex_;  // protects what follows
  std::condition_variable changed_;
  std::map<std::string, holder> writers_;  // by disk
  std::list<std::unique_ptr<keeper>> keepers_;
  std::list<std::unique_ptr<keeper>> gone_;  // their threads are about to end
  bool stopping_ = false;
};

}  // namespace blixard::disks
