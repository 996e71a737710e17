// Makes copies of disks that no VM has, for other nodes: nobody writes to them, so that one that is
// here and good is read from its beginning to its end.
//
//   compare ─► what differs is sent ─► synced ─► its stamp says what the one here says
//
// One here that was put back from a backup, or is gone, is not what the cluster takes it for:
// nothing is made of it (settings::unfit). That is looked at also where nothing is to be made, once
// for each disk. One after the other, in a thread of its own. A copy that is half done says that it
// is a mixture.
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <thread>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/ids.hpp"

namespace blixard::net {
class tls_credentials;
}

namespace blixard::disks {

class detached_replicator {
 public:
  struct task {
    std::string key;               // pb::NamedDisk.key
    std::string disk;              // its id, in text
    std::uint64_t generation = 0;  // that it is about
    node_id to;                    // none: only what is here is looked at
    std::string address;           // where that node listens
    std::uint64_t stamp = 0;       // that the disk here has at least; 0: nobody has said
    /// Of a disk that nobody has written to yet: it is made where it is missing. 0: of any other.
    std::uint64_t fresh_bytes = 0;
    friend bool operator==(const task&, const task&) = default;
  };
  struct settings {
    std::string data_dir;
    node_id self;
    std::shared_ptr<net::tls_credentials> tls;  // null: without TLS
    /// The copy has everything. Called in the thread, once for each time that it is so.
    std::function<void(const task&)> done;
    /// The disk here is older than the cluster knows, a mixture, or gone. Called as `done` is, with
    /// each attempt.
    std::function<void(const task&)> unfit;
    std::function<void(const std::string&)> note;  // for the log
    std::chrono::milliseconds again{5'000};        // after one that failed
  };

  explicit detached_replicator(settings s) : settings_(std::move(s)) {}
  ~detached_replicator();
  detached_replicator(const detached_replicator&) = delete;
  detached_replicator& operator=(const detached_replicator&) = delete;

  /// Waits for its thread; nothing is copied any more.
  void stop();
  /// What is to be copied from now on; what is not in it ends. Returns at once; any thread.
  void set(cluster_id cluster, std::vector<task> all);
  /// A VM here gets the disk: nothing of it is read any more on return, and its lock is free.
  void release(const std::string& disk);

 private:
  void run();
  [[nodiscard]] bool is_wanted(const task& t) const;  // under mutex_
  [[nodiscard]] tl::expected<void, error> copy(const task& t);
  void note_failure(const task& t, const std::string& why);
  [[nodiscard]] tl::unexpected<error> refuse(const task& t, const char* why) const;

  const settings settings_;
  mutable std::mutex mutex_;  // protects what follows
  std::condition_variable changed_;
  cluster_id cluster_;
  std::vector<task> wanted_;
  std::vector<task> finished_;                // of these
  std::map<std::string, std::string> noted_;  // what the log was told, by disk
  std::string copied_;                        // the disk that is read
  bool stopping_ = false;
  std::atomic<bool> give_up_{false};  // what is being copied; written under mutex_
  std::thread thread_;
};

}  // namespace blixard::disks
