// The I/O shell around the pure replication::relay: it owns the sockets and files, feeds events to
// the relay and performs the resulting actions. One thread calls wait() and turn() in a loop.
//
//                                    ┌─► io_ ────► the local files
//   NBD requests ──► ops_ (numbered) ┴─► relay ──► actions for a link, the helper thread,
//   replies, job results, time ────────►           QEMU or the guard
//
// INTERNAL to relay_thread.hpp.
#pragma once

#include <poll.h>

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "runtime/disks/files/io_queue.hpp"
#include "runtime/disks/io/layout.hpp"
#include "runtime/disks/io/link.hpp"
#include "runtime/disks/io/local_jobs.hpp"
#include "runtime/disks/io/nbd.hpp"
#include "runtime/disks/io/relay_thread.hpp"
#include "runtime/disks/replication/relay.hpp"
#include "runtime/disks/replication/send_order.hpp"
#include "runtime/net/routing/buffer_pool.hpp"

namespace blixard::disks {

/// The top byte of a message's `op` field identifies the kind of request.
namespace op_use {
inline constexpr unsigned shift = 56;
inline constexpr std::uint64_t write = 0, read = 1, job = 2, late = 3, mark = 4, flush = 5;
}  // namespace op_use

class relay_shell {
 public:
  /// The guard's calls since the last turn.
  struct commands {
    struct kept_mark {
      mark_id mark = 0;
      mark_id spared = 0;
    };
    std::optional<replication::decision> decided;
    std::optional<std::uint32_t> paused;
    std::optional<bool> suppress_pauses;
    std::optional<kept_mark> keep;
    bool close = false;
    std::optional<std::vector<relay_thread::disk>> reopen;
    bool qemu_ended = false;
  };

  /// `wake` is an eventfd, which is signalled when the helper thread has a result. `is_frozen`
  /// stops the links' threads, which cannot wait for a call of freeze().
  [[nodiscard]] static tl::expected<std::unique_ptr<relay_shell>, error> open(
      relay_thread::settings s, int wake, const std::atomic<bool>& is_frozen);

  /// Blocks until a socket is ready, a timer expires or `wake` is signalled. Call turn() next.
  void wait();
  void turn(commands& o);
  /// Stops all sending and the relay's clock while the node has no lease (relay_thread::freeze()).
  /// After a thaw, the next wait() returns immediately.
  void freeze(bool frozen);
  [[nodiscard]] bool is_frozen() const noexcept { return frozen_ms_ != 0; }
  /// Returns true if updates() has changed since the last call.
  [[nodiscard]] bool take_changed() noexcept { return std::exchange(changed_, false); }
  /// The caller must clear `notes` after taking them.
  [[nodiscard]] relay_thread::updates& updates() noexcept { return updates_; }

 private:
  using action = replication::action;
  static constexpr std::size_t ops_per_disk = 16;  // QEMU's limit on NBD requests in flight

  /// The tags of io_: one for each op, and three for each disk's change map.
  static constexpr std::uint32_t first_intents_tag = ops_per_disk * disks_max;
  static constexpr std::uint32_t first_checkpoint_tag = first_intents_tag + disks_max;
  static constexpr std::uint32_t first_touch_tag = first_checkpoint_tag + disks_max;
  static constexpr std::size_t first_polled_server = 2;

  /// One of QEMU's connections. A disk has two while QEMU changes over to its larger size.
  struct server {
    std::uint8_t disk = 0;
    std::unique_ptr<nbd_server> nbd;
  };
  struct op {
    enum class step : std::uint8_t { unused, read, find_extent, find_data, write, flush };
    step now = step::unused;
    nbd_request request;
    nbd_server* from = nullptr;
    place part;                        // the extent that the current step works on
    std::uint64_t sequence = 0;        // orders the writes
    bool is_queued = false;            // the local write waits for an intent or an earlier write
    bool awaits_file = false;          // a write or flush is not complete locally
    bool awaits_relay = false;         // the relay has not answered it
    bool is_held = false;              // it is in held_
    bool is_hole = false;              // the result of find_extent
    int error = 0;                     // an errno value from the local file
    std::optional<std::uint32_t> crc;  // checksum of the data, computed on first use
    node_id read_from;
    std::uint8_t replicas_tried = 0;  // the index in connections_ of the next one to read from
    std::uint64_t since_ms = 0;       // when the current step began
  };
  /// A request for an asynchronous replica. The guest may already have its acknowledgement.
  struct late_request {
    message head;
    slice data;
    std::optional<std::uint32_t> crc;
  };
  /// The connection to another node. There is one for each node that has been dialled.
  struct connection {
    connection(node_id n, const writer_info& who, net::tls_scratch& scratch,
               const std::atomic<bool>& is_frozen)
        : node(n), to(who, scratch, &is_frozen) {}
    node_id node;
    link to;
    std::uint64_t dialled_ms = 0;
    std::uint64_t last_activity_ms = 0;
    std::uint64_t waits_since_ms = 0;  // since when it has sent only keepalives; 0: it has not
    std::uint64_t slow_until_ms = 0;
    bool was_reset = false;       // closed by freeze(); not yet reported to the relay
    bool has_kept_marks = false;  // the replica has been sent all kept marks
    place next_checksums;         // the next part of the stored checksums to send
    replication::send_order<late_request> late;
  };
  struct job {
    std::uint32_t number = 0;
    action::kind what = action::kind::sync;
    node_id replica;
    std::uint32_t left = 0;      // replies still expected from the replica
    bool is_local_done = true;   // the helper thread has finished its share
    bool is_local_last = false;  // that share begins after the replies
    std::vector<block_sum> local_sums = {}, remote_sums = {};
    std::vector<replication::anomaly> anomalies = {};
    replication::range_run ranges = {};
    bool saves = false;  // this and the next two: as in the action
    bool records = false;
    replication::repair fix = {};
    block_sum agreed = 0;                  // look_up only
    replication::verify_result seen = {};  // verify jobs only
    place last = {};                       // the last extent of `ranges`
    std::uint64_t next_data = 0;           // both files have only holes from its end to here
    std::uint64_t sent_ms = 0;             // copy_ranges only
    replication::range_runs changed = {};  // list_changes only: where the replica may differ
    std::string discarded_map = {};        // list_changes only
  };

  relay_shell(relay_thread::settings s, int wake, const std::atomic<bool>& is_frozen);
  [[nodiscard]] tl::expected<void, error> open_files(std::vector<relay_thread::disk>& disks);
  void allow_writes();
  [[nodiscard]] tl::expected<void, error> make_relay();
  void reopen(std::vector<relay_thread::disk>& disks);

  // relay_shell.cpp: the event loop, the relay and the guard
  [[nodiscard]] std::uint64_t now() const noexcept;
  [[nodiscard]] int wait_ms() const;
  void apply_commands(commands& o);
  void report_qemu_exit();
  void run_actions();
  void run_action(const action& a);
  [[nodiscard]] bool close_files();
  void refresh_updates();
  void note(std::string text);

  // relay_shell_requests.cpp: QEMU's requests, and the local files
  void drop_replaced_servers();
  void read_qemu();
  void read_requests();
  void begin(const server& from, nbd_request r);
  void begin_read(std::uint32_t number);
  void find_extent(std::uint32_t number);
  void find_data(std::uint32_t number, std::uint64_t from);
  void next_part(std::uint32_t number, std::uint64_t from);
  void begin_write(std::uint32_t number);
  [[nodiscard]] bool announce(const place& part);
  void write_file_if_allowed(std::uint32_t number);
  void touch_change_map(std::uint8_t disk);
  void begin_flush(std::uint32_t number);
  void process_file_results();
  void on_file_result(std::uint32_t number, int code);
  void on_intents_saved(std::uint32_t disk, int code);
  void advance(std::uint32_t number);
  void answer(std::uint32_t number, int code);
  void release_buffers();

  // relay_shell_changes.cpp: the change maps
  void schedule_checkpoint();
  void checkpoint();
  void on_checkpoint_saved(std::uint32_t disk, int code);
  void send_mark(std::uint8_t disk, replication::mark_id mark);
  static void send_in_order(connection& w, message m, slice body = {});
  void keep_mark(const commands::kept_mark& wanted);
  void keep_mark_in(std::uint8_t disk, const commands::kept_mark& wanted);
  void report_mark();
  void share_kept_marks();
  void ask_for_changes(connection& w, job& j, std::uint64_t op_field);
  [[nodiscard]] bool add_changes(job& j, const message_stream::received& m);
  void add_whole_disk(job& j, std::uint8_t disk, const std::string& why);

  // relay_shell_links.cpp: connections to other nodes, and jobs
  [[nodiscard]] connection* find_connection(node_id node) noexcept;
  void dial(node_id node);
  void poll_connections();
  void read_connection(connection& w);
  void on_message(connection& w, const message_stream::received& m);
  void on_job(connection& w, const message_stream::received& m);
  void on_connection_lost(connection& w, const error& why);
  void fail(node_id node, const std::string& why);
  void close(connection& w);
  void flush_connections();
  void forward(const action& a);
  void send_flush(const action& a);
  void send(connection& w, const action& a, const message& m, const slice& data = {},
            std::optional<std::uint32_t> crc = {});
  static void send_late(connection& w);
  void start_job(const action& a);
  [[nodiscard]] job* find_job(std::uint64_t number) noexcept;
  void process_helper_results();
  void send_chunks(job& j, std::vector<local_result::chunk>& chunks);
  void on_helper_failure(job& j, const local_result& r);
  void ask_for_checksums(connection* w, job& j, std::uint64_t op_field);
  [[nodiscard]] std::uint64_t differences_in(const job& j);
  void finish_if_done(job& j);

  // relay_shell_repairs.cpp: failing drives
  void on_drive_error(const error& why, bool hangs = false);
  void go_diskless();
  void watch_drives_soon();
  void watch_drives();
  void on_unreadable(replication::range_run ranges);
  void read_remote(std::uint32_t op);
  void on_remote_read(connection& w, std::uint32_t op, const message_stream::received& m);
  void stop_reading(op& o) noexcept;
  void log_failed_read(const op& o, const std::string& outcome);
  void begin_checksums();
  void keep_checksums();
  void record_checksums(const job& j, std::uint64_t holes);
  [[nodiscard]] static bool is_range_job(const job& j) noexcept {
    return j.what >= action::kind::look_up || j.what == action::kind::send_checksums;
  }
  void start_range_job(const action& a);
  void on_checksums_sent(const job& j, bool wants_more);
  void ask_replica(job& j, message m, slice body = {});
  void ask_helper(job& j, local_job work);
  void on_range_reply(job& j, const message_stream::received& m);
  void on_range_result(job& j, local_result& r);
  void end_range_job(const job& ended, bool is_done);

  writer_info writer_;
  int wake_ = -1;
  const std::atomic<bool>& is_fenced_;  // set before freeze() is called, by any thread
  std::uint64_t lag_ms_ = 0;
  std::uint64_t checkpoint_every_ms_ = 0;
  layout layout_;
  std::vector<local_disk> files_;
  routing::buffer_pool write_buffers_;
  routing::buffer_pool read_buffers_;
  std::vector<server> servers_;
  net::tls_scratch scratch_;
  std::vector<std::unique_ptr<connection>> connections_;

  std::unique_ptr<replication::relay> relay_;
  std::vector<action> actions_;
  std::vector<op> ops_;
  std::vector<std::uint32_t> free_ops_;
  std::uint64_t last_sequence_ = 0;
  std::uint32_t queued_writes_ = 0;
  std::vector<io_queue::result> file_results_;
  std::vector<job> jobs_;
  std::uint64_t checkpoint_ms_ = UINT64_MAX;         // when the next checkpoint is due
  bool has_common_mark_ = false;                     // all replicas have got a mark from this relay
  std::string drive_error_;                          // if set, the local files are no longer used
  bool is_holding_ = false;                          // answers to QEMU wait in held_
  std::vector<std::pair<std::uint32_t, int>> held_;  // ops and their results
  mark_id new_checksums_mark_ = 0;
  std::uint64_t release_ms_ = UINT64_MAX;  // when release_buffers() is due
  std::uint32_t cancelled_repair_ = 0;     // to be reported after the loss of its connection
  std::uint64_t watch_ms_ = UINT64_MAX;    // when watch_drives() is due
  std::uint64_t slow_until_ms_ = 0;        // of the local drive

  std::vector<pollfd> polled_;         // wake_, io_, then each server, then each connection
  std::uint64_t now_ms_ = 0;           // now() at the start of the turn
  std::uint64_t frozen_ms_ = 0;        // when the freeze began; 0: not frozen
  std::uint64_t frozen_total_ms_ = 0;  // total time spent frozen
  std::uint32_t reads_ = 0;            // reads in flight to other nodes
  std::uint64_t read_logged_ms_ = 0;   // when a failed read was last logged; 0: never
  bool is_io_stuck_ = false;           // io_ could not submit all operations
  bool qemu_ended_ = false;
  bool exit_reported_ = false;
  bool closing_ = false;  // from close() until reopen() creates a new relay
  bool may_have_updates_ = true;
  bool changed_ = true;
  relay_thread::updates updates_;

  std::mutex mutex_;
  std::vector<local_result> results_;  // protected by mutex_
  // These two must be last, because their threads use the other members.
  std::unique_ptr<local_jobs> helper_;
  io_queue io_;
};

}  // namespace blixard::disks
