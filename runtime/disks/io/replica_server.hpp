// Serves one connection from the relay of a VM on another node, and writes to the local replicas of
// that VM's disks. Each server has its own thread and three helper threads.
//
//   socket ─► replica_server ─┬─ small writes: performed immediately, in order
//                             ├─► direct_writes: large ones; all other requests wait for them
//                             ├─► syncer: one sync for all waiting flushes; writes continue
//                             └─► worker: opens, reads, checksums, stamps and change maps
//
// wire.hpp defines the messages. Every request gets a reply, including on a disk error. During a
// slow request, the server sends `alive` every half second; a third helper does that while a write
// blocks. After a failed sync the contents of the disk are unknown, so all further syncs fail until
// the writer reconnects.
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/base/os/worker.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/io/direct_writes.hpp"
#include "runtime/disks/io/message_stream.hpp"
#include "runtime/disks/io/wire.hpp"

namespace blixard::disks {

class replica_server;

/// The interface through which a server calls its owner. Called from the server's threads.
class replica_server_owner {
 public:
  /// Makes `by` the only writer of a replica: stops the previous writer and waits for it. Errors:
  /// conflict (the current writer has a newer generation), unavailable.
  [[nodiscard]] virtual tl::expected<void, error> claim(replica_server& by, const std::string& uuid,
                                                        std::uint64_t generation) = 0;
  /// May create `path` with the likely content of a new replica, as far as `keep_going` allows.
  virtual void fill(const std::string& /*uuid*/, const std::string& /*path*/,
                    const std::function<bool()>& /*keep_going*/) {}
  /// Reports that the server has closed its files. This is its last call. The owner may then delete
  /// the server, but not from within this call.
  virtual void ended(replica_server& k, const error& why) = 0;

 protected:
  ~replica_server_owner() = default;
};

class replica_server {
 public:
  static constexpr std::chrono::milliseconds alive_every{500};
  static constexpr std::size_t jobs_max = 64;  // queued for the worker thread
  /// A sync starts after this many bytes even without a flush, so that no flush takes too long.
  static constexpr std::size_t unsynced_max_bytes = 64 * limits::MiB;
  struct settings {
    std::chrono::milliseconds open_within{5'000};      // from connecting to opening the first disk
    std::chrono::milliseconds message_within{10'000};  // for the rest of a partly received message
    /// From connecting until new replicas are no longer filled. A relay waits 15 s for its disks.
    std::chrono::milliseconds fill_within{10'000};
    std::chrono::milliseconds keep_buffers{5'000};  // after the last large write
    bool may_use_uring = true;
  };

  replica_server(replica_server_owner& owner, std::string data_dir, const settings& s,
                 node_id writer, std::unique_ptr<net::byte_stream> stream);
  ~replica_server();
  replica_server(const replica_server&) = delete;
  replica_server& operator=(const replica_server&) = delete;

  /// Starts the thread. Returns false if no thread or file descriptor is available.
  [[nodiscard]] bool start();
  /// Stops the server after its current write; it then calls the owner's ended(). Thread-safe.
  void end() noexcept;
  [[nodiscard]] bool is_ending() const noexcept { return ending_; }
  /// For the server's own thread.
  [[nodiscard]] bool has_opened_a_disk() const noexcept { return any_open_; }
  [[nodiscard]] node_id writer() const noexcept { return writer_; }

 private:
  using clock = std::chrono::steady_clock;

  struct worker_job {
    message what;
    std::string text;  // open: the contents of vm.json; otherwise the body
    std::string uuid;  // open and peek only
  };
  struct sync_job {
    std::uint64_t mark = 0;   // the value of written_ that the sync covers
    std::uint32_t disks = 0;  // bit mask
    bool evicts = false;      // also free the page cache
  };
  struct result {
    message reply;
    slice body;
    std::unique_ptr<replica_file> opened;
    std::optional<sync_job> synced;
  };
  struct waiting {  // a request that waits for a sync
    message what;
    std::uint64_t mark = 0;
  };

  void run();
  [[nodiscard]] tl::expected<void, error> turn();
  [[nodiscard]] int wait_ms(clock::time_point now) const;
  [[nodiscard]] clock::time_point silent_since() const { return std::max(received_at_, sent_at_); }
  [[nodiscard]] bool is_working() const noexcept {
    return syncing_ || worker_jobs_ > 0 || (direct_ && !direct_->empty());
  }
  void take_results(bool is_woken);
  [[nodiscard]] tl::expected<void, error> read_and_serve();
  void record_received_writes();
  [[nodiscard]] tl::expected<void, error> serve(const message_stream::received& m);
  template <class F>
  auto with_keepalives(const F& slow_work);
  void send_keepalive();
  void repair(const message_stream::received& m);
  void write(const message_stream::received& m);
  void write_directly(const replica_file& file, const message_stream::received& m);
  void wait_for_direct_writes(const message_stream::received* next_one = nullptr);
  void written(const message& m, std::size_t bytes, const tl::expected<void, error>& outcome);
  void wait_for_sync(const message& m);
  void begin_sync();
  void synced(const sync_job& job, const message& outcome, const slice& why);
  [[nodiscard]] tl::expected<void, error> post_job(const message_stream::received& m);
  void process_results();
  void reply(message m, const tl::expected<void, error>& outcome);
  void post_result(result r);
  void hand_over(worker& to, worker::job job);

  // These run on the worker and syncer threads.
  [[nodiscard]] tl::expected<void, error> keep_mark(const message_stream::received& m);
  void do_job(const worker_job& job);
  [[nodiscard]] tl::expected<void, error> open(const worker_job& job, result& to);
  [[nodiscard]] tl::expected<void, error> read_or_hash(const worker_job& job, result& to);
  [[nodiscard]] tl::expected<void, error> peek(const worker_job& job, result& to) const;
  [[nodiscard]] tl::expected<void, error> use_change_map(const worker_job& job, result& to);
  [[nodiscard]] tl::expected<void, error> put_stamps(const worker_job& job);
  void do_sync(const sync_job& job);

  replica_server_owner& owner_;
  const std::string data_dir_;
  const settings settings_;
  const node_id writer_;
  std::atomic<bool> ending_{false};
  unique_fd wake_;

  net::tls_scratch scratch_;
  std::unique_ptr<net::byte_stream> pending_stream_;  // until run() moves it to stream_
  std::unique_ptr<message_stream> stream_;
  // Held by the server's thread, except while it writes to a file. send_keepalive() may then use
  // stream_.
  std::mutex stream_mutex_;
  clock::time_point began_{};
  clock::time_point received_at_{};
  clock::time_point sent_at_{};

  // Each entry is set once, before any job for that disk is passed to another thread.
  std::array<std::unique_ptr<replica_file>, disks_max> disks_;
  bool any_open_ = false;
  kept_marks::encoded_ranges kept_changes_;  // received for the next verb::keep

  std::optional<direct_writes> direct_;  // only while there are large writes
  clock::time_point direct_used_at_{};
  std::uint64_t written_ = 0;  // number of writes that have ended
  std::uint64_t durable_ = 0;  // how many of those are synced
  std::uint32_t dirty_ = 0;    // bit mask of the disks written since the last sync began
  std::size_t dirty_bytes_ = 0;
  std::size_t cached_bytes_ = 0;  // written since the page cache was last freed
  bool syncing_ = false;
  std::optional<error> sync_error_;  // set once a sync has failed
  std::vector<waiting> waiting_;
  std::size_t worker_jobs_ = 0;

  std::mutex mutex_;
  std::vector<result> results_;  // protected by mutex_
  std::vector<result> processing_;

  std::uint64_t writer_generation_ = 0;  // the writer's generation; worker thread only

  worker syncer_{"blixard-sync", {.queued = 1}};
  worker worker_{"blixard-replica", {.queued = 65'536}};  // jobs_max, and the stamps of a sync
  worker thread_{"blixard-receive"};
};

}  // namespace blixard::disks
