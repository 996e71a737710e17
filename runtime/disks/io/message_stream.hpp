// Sends and receives the messages of wire.hpp over a byte stream, with gathered writes and without
// copying bodies.
//
//   send(head, slice) ─► [ head | slice ][ head | slice ] ... ─► one write ─► socket or TLS
//   next() ◄─ head, body span ─ [ ... | partly received body | free space ] ◄─ read ─
//
// Non-blocking: the owner polls the descriptor. Use from one thread at a time.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <tl/expected.hpp>

#include "messages/buffer.hpp"
#include "messages/errc.hpp"
#include "runtime/disks/io/wire.hpp"
#include "runtime/net/io/byte_stream.hpp"
#include "runtime/net/routing/ring.hpp"
#include "runtime/net/tls/tls_stream.hpp"

namespace blixard::disks {

class message_stream {
 public:
  /// `tls` holds the result of the TLS handshake and is used for error messages. It is null without
  /// TLS, or if the handshake is already complete.
  explicit message_stream(std::unique_ptr<net::byte_stream> stream,
                          std::shared_ptr<const net::tls_outcome> tls = {});

  [[nodiscard]] int fd() const noexcept { return stream_->fd(); }
  /// As in net::byte_stream.
  void move_to(net::tls_scratch& scratch) noexcept { stream_->move_to(scratch); }
  /// The poll(2) events to wait for.
  [[nodiscard]] short events() const noexcept;

  /// Queues a message. Pass `crc` if the checksum of the body is already known.
  void send(const message& m, slice body = {}, std::optional<std::uint32_t> crc = {});
  /// Queues raw bytes without a message header.
  void send_bytes(slice bytes);
  [[nodiscard]] std::size_t queued_bytes() const noexcept { return queued_; }
  /// Writes as much as the socket accepts, up to `max_bytes`. Errors: unavailable, unauthenticated.
  /// After an error the stream is unusable.
  [[nodiscard]] tl::expected<void, error> flush(std::size_t max_bytes = SIZE_MAX);

  /// Reads from the socket once. Returns false if no data was available. Fails like flush(), and
  /// also if the peer has closed the connection.
  [[nodiscard]] tl::expected<bool, error> read();
  struct received {
    message head;
    std::span<const std::byte> body;  // valid until the next read()
  };
  /// Returns the next complete message in the input buffer, if any. Fails if the data is corrupt.
  [[nodiscard]] tl::expected<std::optional<received>, error> next();
  /// The received bytes that have not been parsed yet. skip() consumes them.
  [[nodiscard]] std::span<const std::byte> unread() const noexcept {
    return {in_->data() + begin_, end_ - begin_};
  }
  void skip(std::size_t bytes) noexcept { begin_ += bytes; }
  /// Returns true if a message has been received only in part.
  [[nodiscard]] bool has_partial() const noexcept { return begin_ != end_; }

 private:
  struct chunk {
    encoded_message head{};
    std::uint8_t head_bytes = 0;
    slice body;
    [[nodiscard]] std::size_t size() const noexcept { return head_bytes + body.size(); }
  };
  static constexpr std::size_t chunks_per_write = 32;

  void make_space();
  void account_sent(std::size_t bytes);
  [[nodiscard]] tl::unexpected<error> stream_error(const net::io_result& by) const;

  std::unique_ptr<net::byte_stream> stream_;
  std::shared_ptr<const net::tls_outcome> tls_;

  routing::ring<chunk> out_;
  routing::ring<chunk>::position first_ = 0;  // position of the front of out_, if any
  std::size_t sent_ = 0;                      // bytes of the first chunk that were sent
  std::size_t queued_ = 0;                    // bytes
  bool blocked_ = false;                      // the socket's send buffer is full
  bool needs_read_ = false;                   // TLS must read before it can write again

  ref<buffer> in_;
  std::size_t begin_ = 0;  // start of the unparsed bytes in in_
  std::size_t end_ = 0;
  std::size_t partial_message_bytes_ = 0;  // size of the partly received message; 0: unknown
};

}  // namespace blixard::disks
