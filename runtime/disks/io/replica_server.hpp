// Keeps copies of a VM's disks for the node that runs it: one connection, one thread.
//
//   socket ─► keeper ─┬─ writes: at once, in order
//                     ├─► syncer: one sync for all flushes that wait; writes go on meanwhile
//                     └─► clerk: what reads the disk or changes names
//
// Messages: wire.hpp. Every request is answered, errors of the disk as well; while one takes long
// the other side hears every half second that this one lives. After a sync that failed all further
// ones fail, until the writer connects anew: nobody knows what the disk has.
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/disks/io/flush_predictor.hpp"
#include "runtime/disks/io/message_stream.hpp"
#include "runtime/disks/io/replica_file.hpp"
#include "runtime/disks/io/wire.hpp"
#include "runtime/disks/io/worker.hpp"

namespace blixard::disks {

class keeper;

/// What a keeper asks of whoever has them all. Called from its threads.
class keeper_owner {
 public:
  /// The copy of that disk is this keeper's: whoever wrote to it has ended. Waits for that. Errors:
  /// conflict (a newer writer has it), unavailable.
  [[nodiscard]] virtual tl::expected<void, error> claim(keeper& by, const std::string& uuid,
                                                        std::uint64_t generation) = 0;
  /// Its files are closed. The last call; it may be deleted, but not from inside this.
  virtual void ended(keeper& k, const error& why) = 0;

 protected:
  ~keeper_owner() = default;
};

class keeper {
 public:
  static constexpr std::chrono::milliseconds alive_every{500};
  static constexpr std::size_t jobs_max = 64;  // for the clerk
  /// So much is never written without a sync: the next one that is asked for would take too long.
  static constexpr std::size_t unsynced_max_bytes = 64 * limits::MiB;
  struct timeout {
    std::chrono::milliseconds open_within{5'000};    // a new connection, its first disk
    std::chrono::milliseconds whole_within{10'000};  // a message that has begun
  };

  keeper(keeper_owner& owner, std::string data_dir, const timeout& p, node_id writer,
         std::unique_ptr<net::byte_stream> stream);
  ~keeper();
  keeper(const keeper&) = delete;
  keeper& operator=(const keeper&) = delete;

  /// False: the system has no thread or descriptor for it.
  [[nodiscard]] bool start();
  /// Any thread: it ends after the write that it is at. ended() tells when.
  void end() noexcept;
  [[nodiscard]] bool is_ending() const noexcept { return ending_; }
  [[nodiscard]] node_id writer() const noexcept { return writer_; }

 private:
  using clock = std::chrono::steady_clock;

  struct worker_job {
    message what;
    std::string text;  // open: what vm.json is to have
    std::string uuid;  // open
  };
  struct sync_job {
    std::uint64_t mark = 0;   // writes that it covers
    std::uint32_t disks = 0;  // a bit for each
  };
  struct result {
    message reply;
    slice body;
    std::unique_ptr<replica_file> opened;
    std::optional<sync_job> synced;
  };
  struct waiting {  // for a sync
    message what;
    std::uint64_t mark = 0;
  };

  void run();
  [[nodiscard]] tl::expected<void, error> turn();
  [[nodiscard]] int wait_ms(clock::time_point now) const;
  [[nodiscard]] clock::time_point silent_since() const { return std::max(heard_, spoke_); }
  [[nodiscard]] tl::expected<void, error> read_and_serve();
  [[nodiscard]] tl::expected<void, error> serve(const message_stream::received& m);
  void write(const message_stream::received& m);
  void wait_for_sync(const message& m);
  void begin_sync();
  void synced(const sync_job& job, const message& outcome, const slice& why);
  [[nodiscard]] tl::expected<void, error> give_worker(const message_stream::received& m);
  void take_results();
  void reply(message m, const tl::expected<void, error>& outcome);
  void tell(result r);
  void end_for_want_of_threads() noexcept;

  // In the threads of clerk and syncer.
  void do_job(worker_job& job);
  [[nodiscard]] tl::expected<void, error> open(const worker_job& job, result& to);
  [[nodiscard]] tl::expected<void, error> look_at(const worker_job& job, result& to);
  [[nodiscard]] tl::expected<void, error> put_stamps(const worker_job& job);
  void do_sync(sync_job& job);

  keeper_owner& owner_;
  const std::string data_dir_;
  const timeout timeout_;
  const node_id writer_;
  std::atomic<bool> ending_{false};
  unique_fd wake_;
  std::thread thread_;

  net::tls_scratch scratch_;
  std::unique_ptr<net::byte_stream> fresh_;  // until run() takes it
  std::unique_ptr<message_stream> stream_;
  clock::time_point began_{};
  clock::time_point heard_{};
  clock::time_point spoke_{};

  // Set once each, before anything else about that disk is given to another thread.
  std::array<std::unique_ptr<replica_file>, disks_max> disks_;
  bool any_open_ = false;

  flush_predictor rhythm_;
  std::uint64_t written_ = 0;  // writes that the files have
  std::uint64_t durable_ = 0;  // of them
  std::uint32_t dirty_ = 0;    // disks written since the last sync began, a bit for each
  std::size_t dirty_bytes_ = 0;
  bool syncing_ = false;
  std::optional<error> lost_;  // a sync has failed
  std::vector<waiting> waiting_;
  std::size_t worker_jobs_ = 0;

  std::mutex mutex_;
  std::vector<result> results_;  // under mutex_
  std::vector<result> taken_;

  std::optional<worker<sync_job>> syncer_;
  std::optional<worker<worker_job>> worker_;
  std::uint64_t opened_by_ = 0;  // the generation of who writes; the clerk's
};

}  // namespace blixard::disks
