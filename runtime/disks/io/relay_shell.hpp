// The sockets and files around replication::relay, for one thread that calls turn() again and
// again.
//
//   requests ──► ops_ (a number each) ──► relay ──► actions: to a link, to the helper, to QEMU, or
//   answers, results, time ───────────────►                  to the guard
//
// INTERNAL to relay_thread.hpp.
#pragma once

#include <poll.h>

#include <array>
#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "runtime/disks/io/layout.hpp"
#include "runtime/disks/io/link.hpp"
#include "runtime/disks/io/local_jobs.hpp"
#include "runtime/disks/io/nbd.hpp"
#include "runtime/disks/io/relay_thread.hpp"
#include "runtime/disks/replication/relay.hpp"
#include "runtime/disks/replication/send_order.hpp"
#include "runtime/net/routing/buffer_pool.hpp"

namespace blixard::disks {

class relay_shell {
 public:
  /// What the guard has said since the last turn.
  struct orders {
    std::optional<replication::decision> decided;
    std::optional<std::uint32_t> paused;
    std::optional<bool> spare_guest;
    bool close = false;
    std::optional<std::vector<relay_thread::disk>> reopen;
    bool qemu_ended = false;
  };

  /// `wake` is written to when the helper has a result.
  [[nodiscard]] static tl::expected<std::unique_ptr<relay_shell>, error> open(
      relay_thread::settings s, int wake);

  /// Waits for something to happen, or for `wake`, and does what follows.
  void wait();
  void turn(orders& o);
  /// relay_thread::freeze(). After the end of it wait() returns at once.
  void freeze(bool frozen);
  [[nodiscard]] bool is_frozen() const noexcept { return frozen_ms_ != 0; }
  /// True: updates() has changed since the last call.
  [[nodiscard]] bool take_changed() noexcept { return std::exchange(changed_, false); }
  /// Its notes are for whoever takes them.
  [[nodiscard]] relay_thread::updates& updates() noexcept { return updates_; }

 private:
  using action = replication::action;
  static constexpr std::size_t ops_per_disk = 16;  // QEMU's client has no more under way

  struct op {
    nbd_request request;
    std::uint8_t disk = 0;
    bool flushing = false;             // a write that has to be durable, and is written
    std::optional<std::uint32_t> crc;  // of its data, once somebody needs it
    node_id read_from;
    std::uint64_t since_ms = 0;  // of a read
  };
  /// Of the guest, which was told that it is done.
  struct late_request {
    message head;
    slice data;
    std::optional<std::uint32_t> crc;
  };
  /// To another node; there is one for each that was dialled.
  struct way {
    way(node_id n, const writer_info& who, net::tls_scratch& scratch) : node(n), to(who, scratch) {}
    node_id node;
    link to;
    std::uint64_t dialled_ms = 0;
    std::uint64_t heard_ms = 0;
    bool was_cut = false;  // by freeze(), and the relay does not know yet
    replication::send_order<late_request> late;
  };
  struct job {
    std::uint32_t number = 0;
    action::kind what = action::kind::sync;
    node_id copy;
    std::uint32_t left = 0;  // answers of the copy
    bool done_here = true;   // the helper's part
    std::vector<checksum> here, there;
    replication::sight seen = {};  // of verify
  };

  relay_shell(relay_thread::settings s, int wake);
  [[nodiscard]] tl::expected<void, error> open_files(std::vector<relay_thread::disk>& disks);
  void make_relay();
  void reopen(std::vector<relay_thread::disk>& disks);

  // relay_shell.cpp: QEMU, the relay, the guard
  [[nodiscard]] std::uint64_t now() const noexcept;
  [[nodiscard]] int wait_ms() const;
  void hear_guard(orders& o);
  void hear_qemu();
  void take_requests();
  void begin(std::uint8_t disk, nbd_request r);
  void answer(std::uint32_t op, int code, const slice& data = {});
  void hear_end();
  void act();
  void act_on(const action& a);
  void tell_updates();
  void note(std::string text);

  // relay_shell_links.cpp: other nodes, and jobs
  [[nodiscard]] way* find_way(node_id node) noexcept;
  void dial(node_id node);
  void hear_ways();
  void hear(way& w);
  void on_message(way& w, const message_stream::received& m);
  void on_job(way& w, const message_stream::received& m);
  void lose(way& w, const error& why);
  void fail(node_id node, const std::string& why);
  void close(way& w);
  void cut(way& w);
  void flush_ways();
  void forward(const action& a);
  void send(way& w, const action& a, const message& m, const slice& data = {},
            std::optional<std::uint32_t> crc = {});
  static void send_late(way& w);
  void read_elsewhere(std::uint32_t op);
  void stop_reading(op& o) noexcept;
  void note_read(const op& o, const std::string& outcome);
  void start_job(const action& a);
  [[nodiscard]] job* find_job(std::uint64_t number) noexcept;
  void hear_helper();
  void send_parts(job& j, std::vector<local_result::part>& parts);
  void finish_if_done(job& j);

  writer_info who_;
  int wake_ = -1;
  std::uint64_t lag_ms_ = 0;
  layout where_;
  std::vector<local_jobs::file> files_;
  routing::buffer_pool pool_;
  std::vector<std::unique_ptr<nbd_server>> servers_;
  net::tls_scratch scratch_;
  std::vector<std::unique_ptr<way>> ways_;

  std::unique_ptr<replication::relay> relay_;
  std::vector<action> actions_;
  std::vector<op> ops_;
  std::vector<std::uint32_t> free_;
  std::vector<job> jobs_;

  std::vector<pollfd> polled_;       // wake, one for each server, one for each way
  std::uint64_t now_ms_ = 0;         // by now()
  std::uint64_t frozen_ms_ = 0;      // since when; 0: it is not
  std::uint64_t lost_ms_ = 0;        // while it was
  std::uint32_t reads_ = 0;          // that another node is asked for
  std::uint64_t read_noted_ms_ = 0;  // 0: not yet
  bool qemu_ended_ = false;
  bool end_told_ = false;
  bool closing_ = false;  // until there is another relay
  bool may_have_updates_ = true;
  bool changed_ = true;
  relay_thread::updates updates_;

  std::mutex mutex_;
  std::vector<local_result> results_;   // under mutex_
  std::unique_ptr<local_jobs> helper_;  // the last member: its thread uses the others
};

}  // namespace blixard::disks
