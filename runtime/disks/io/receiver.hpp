// Accepts the connections through which other nodes write to the replicas on this node.
//
//   transport (I/O loop) ── on_stream ──► serve() ──► one replica_server and thread per connection
//
// A replica has one writer at a time, local or remote, which holds its lock (replica_file.hpp). A
// new connection for a disk closes the previous one and waits for its last write. release() does
// the same for a VM that is about to start on this node. A connection with an older generation than
// the current writer's is rejected.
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
#include "runtime/base/os/log.hpp"
#include "runtime/disks/io/replica_server.hpp"

namespace blixard::disks {

class receiver final : replica_server_owner {
 public:
  struct settings {
    std::string data_dir;
    std::size_t connections_max = 256;  // further ones get an error and are closed
    /// Writes a log line; called from any thread.
    logger log = {};
    replica_server::settings each;
    /// Prepares the directory of a replica before it is opened; called from any thread.
    std::function<tl::expected<void, error>(const std::string& uuid)> place = {};
    /// As replica_server_owner::fill(); called from any thread.
    std::function<void(const std::string& uuid, const std::string& path,
                       const std::function<bool()>& keep_going)>
        fill = {};
  };
  static constexpr std::chrono::seconds timeout{10};  // how long to wait for a writer to stop

  explicit receiver(settings s) : settings_(std::move(s)) {}
  /// Closes all connections and joins their threads.
  ~receiver();
  receiver(const receiver&) = delete;
  receiver& operator=(const receiver&) = delete;

  /// Starts serving a connection. Thread-safe; does not block.
  void serve(node_id from, std::unique_ptr<net::byte_stream> stream);

  /// Closes all connections from `writer`. Thread-safe; does not block.
  void close_connections_of(node_id writer);
  /// Closes the connections to replicas whose directory is gone, as after a lazy unmount. Their
  /// open files would otherwise keep them in sync. Thread-safe.
  void close_unreachable_replicas();

  /// Stops the remote writer of a disk, waits for its last write, and returns the replica's lock.
  /// No other node can write to the replica while the lock is held; a child process may inherit it.
  /// `uuid` is in text form. Errors: conflict (a local process holds the lock), unavailable (a
  /// write did not finish in time), I/O errors.
  [[nodiscard]] tl::expected<unique_fd, error> release(const std::string& uuid);

  [[nodiscard]] std::size_t connections() const;

 private:
  struct holder {
    replica_server* by = nullptr;
    std::uint64_t generation = 0;
  };

  tl::expected<void, error> claim(replica_server& by, const std::string& uuid,
                                  std::uint64_t generation) override;
  void fill(const std::string& uuid, const std::string& path,
            const std::function<bool()>& keep_going) override {
    if (settings_.fill) settings_.fill(uuid, path, keep_going);
  }
  void ended(replica_server& k, const error& why) override;
  [[nodiscard]] bool stop_writer(std::unique_lock<std::mutex>& lock, const std::string& uuid,
                                 const replica_server* new_writer);

  const settings settings_;
  mutable std::mutex mutex_;  // protects the members below
  std::condition_variable changed_;
  std::map<std::string, holder> writers_;  // by disk UUID
  std::list<std::unique_ptr<replica_server>> servers_;
  std::list<std::unique_ptr<replica_server>> finished_;  // closed, but not yet joined
  bool stopping_ = false;
};

}  // namespace blixard::disks
