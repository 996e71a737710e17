// One connection: sends and receives frames without interpreting them.
//
//   connecting ─► opening ─► open ─► finishing ─► closed
//                 (hello      (all     (sends the queue, then ends the stream;
//                  only)      frames)   input is discarded)
//
// Sending: frames wait in four strict-priority lanes and are sent in gathered writes, at the end of
// a loop turn or when the socket becomes writable. Frames that a write did not start go back to
// their lanes, so a critical frame overtakes everything except a partly sent frame. Each class may
// fill the queue only up to its share, which leaves space for more urgent classes:
//   critical 16/16 of the limit, high 15/16, normal 14/16, low 8/16.
//
// Half-close: when the remote side ends its stream between two frames, reading stops but sending
// continues. The owner decides for how long.
//
// Loop thread only. A closed connection does nothing. The owner deletes it, but not from inside one
// of its callbacks.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "runtime/net/io/byte_stream.hpp"
#include "runtime/net/io/compression.hpp"
#include "runtime/net/io/frame_reader.hpp"
#include "runtime/net/io/loop.hpp"
#include "runtime/net/io/traffic.hpp"
#include "runtime/net/io/write_batch.hpp"
#include "runtime/net/routing/lanes.hpp"

namespace blixard::net {

class connection;

class connection_owner {
 public:
  /// Called when an outgoing connect has succeeded; the hello is sent next.
  virtual void on_open(connection&) = 0;
  /// Delivers the frames of one readiness event (at least one). The owner may move frames out of
  /// the vector.
  virtual void on_frames(connection&, std::vector<frame_ptr>&) = 0;
  /// Called once if the remote side ends its stream between two frames.
  virtual void on_half_closed(connection&) = 0;
  /// Called if a plain connection receives a TLS handshake. The owner sends an error and calls
  /// finish().
  virtual void on_unexpected_tls(connection&) = 0;
  /// Asks the owner to call flush() at the end of this turn. Not called again before that flush.
  virtual void on_dirty(connection&) = 0;
  /// Called once when the connection closes.
  virtual void on_closed(connection&, close_reason reason) = 0;

 protected:
  ~connection_owner() = default;
};

/// Scratch space and counters shared by all connections of one loop.
struct connection_shared {
  connection_shared(loop& l, routing::buffer_pool& pool,
                    routing::inbound_budget* client_budget = {})
      : io(l), arena(pool), packer(pool, counters), budget(client_budget) {}
  loop& io;
  read_arena arena;
  write_batch batch;
  transport_counters counters;
  frame_compressor packer;
  std::vector<frame_ptr> received;
  routing::inbound_budget* budget;  // shared by all clients; null means unlimited
  // Bytes read from clients in this turn. No other limit covers them until the turn ends, so input
  // beyond turn_read_max_bytes stays in the kernel until the next turn.
  std::size_t turn_read_bytes = 0;
  static constexpr std::size_t turn_read_max_bytes = 16 * limits::MiB;
};

struct connection_bounds {
  frame_reader::bounds frames;
  std::size_t queue_max_bytes = 0;
  std::size_t queue_max_items = std::size_t{1} << 18;
};

class connection final : public io_handler {
 public:
  enum class state : std::uint8_t { connecting, opening, open, finishing, closed };

  /// `already_connected` is true for an accepted socket or a socket pair, and false while a connect
  /// is in progress.
  connection(connection_shared& shared, connection_owner& owner,
             std::unique_ptr<byte_stream> stream, const connection_bounds& bounds,
             bool already_connected);
  ~connection();
  connection(const connection&) = delete;
  connection& operator=(const connection&) = delete;

  /// Registers the socket with the loop. Returns false on failure; the connection is then unusable.
  [[nodiscard]] bool start();

  /// Queues the first frame, which is sent even before `set_open`. Call at most once.
  void send_hello(frame_ptr f);
  /// Marks the handshake as complete, which allows queued frames to be sent.
  void set_open();
  /// Queues a frame. Returns false, and counts the frame as dropped, if its class's share of the
  /// queue is full or the connection is finishing or closed.
  [[nodiscard]] bool send(frame_ptr f, std::uint64_t supersede_key = 0);
  /// Writes as much as the socket accepts.
  void flush();
  /// Sends the queued frames, then ends the stream. `reason` is reported when the remote side
  /// closes.
  void finish(close_reason reason);
  /// Closes immediately. Queued frames are counted as dropped.
  void close(close_reason reason);

  /// Sends the hello, closes this connection and returns its stream for use outside the loop.
  /// Returns null if bytes would be lost: data followed the remote hello, or our hello was not sent
  /// completely.
  [[nodiscard]] std::unique_ptr<byte_stream> hand_over();

  /// Marks the remote side as a peer, which exempts it from the limits for clients.
  void trust() noexcept;
  /// Returns the sequence number of the partly received frame, or 0 if there is none.
  [[nodiscard]] std::uint64_t partial_frame() const noexcept { return reader_.partial_frame(); }
  /// Returns the sequence number of the next frame to be sent, or 0 if the queue is empty.
  [[nodiscard]] std::uint64_t waiting_frame() const noexcept {
    return queued_bytes() == 0 ? 0 : frames_sent_ + 1;
  }

  [[nodiscard]] state now() const noexcept { return state_; }
  [[nodiscard]] int fd() const noexcept { return stream_ ? stream_->fd() : -1; }
  /// Returns true if it was closed because the remote host has stopped acknowledging.
  [[nodiscard]] bool has_timed_out() const noexcept { return has_timed_out_; }
  [[nodiscard]] bool half_closed() const noexcept { return half_closed_; }
  /// Returns the bytes that are queued and not yet passed to the kernel.
  [[nodiscard]] std::size_t queued_bytes() const noexcept {
    return lanes_.bytes() + (head_ ? head_->wire_size() - head_sent_ : 0) + held_;
  }
  /// Returns the queued bytes of one class, excluding output that TLS has already encrypted.
  [[nodiscard]] std::size_t queued_bytes(priority cls) const noexcept;
  /// Returns how many more bytes of this class can be queued.
  [[nodiscard]] std::size_t free_space(priority cls) const noexcept;

  void on_io(std::uint32_t events) noexcept override;

 private:
  using queue = routing::lanes<frame_ptr>;

  void finish_connect();
  void read();
  [[nodiscard]] std::optional<close_reason> read_some(bool& more);
  void discard_input();
  [[nodiscard]] close_reason note_failure(const io_result& r) noexcept;
  void on_end_of_stream();
  [[nodiscard]] bool fill_batch();
  void account_sent(std::size_t bytes);
  void record_buffered_tls(std::size_t bytes);
  void count_sent(const frame& f, std::size_t bytes, bool last);
  void on_queue_empty();
  void mark_dirty();
  void update_interest();
  void drop_queue();

  connection_shared& shared_;
  connection_owner& owner_;
  std::unique_ptr<byte_stream> stream_;
  const connection_bounds bounds_;
  frame_reader reader_;
  queue lanes_;
  frame_ptr head_;             // the partly sent frame or the hello; precedes the lanes
  std::size_t head_sent_ = 0;  // bytes of head_ already written
  std::size_t held_ = 0;       // encrypted bytes that the kernel has not accepted yet
  std::uint64_t frames_sent_ = 0;
  std::vector<queue::item> popped_;  // frames in the batch being written
  state state_;
  close_reason finish_reason_ = close_reason::local;
  std::uint32_t interest_ = 0;
  bool watching_ = false;
  bool want_write_ = false;
  bool want_read_ = false;  // writing must wait for a read (TLS handshake)
  bool dirty_ = false;
  bool trusted_ = false;
  bool has_timed_out_ = false;
  bool half_closed_ = false;
  bool end_sent_ = false;
};

}  // namespace blixard::net
