// Messages over a stream of bytes, in both directions: gathered writes, bodies that are not copied.
//
//   send(head, slice) ─► [ head | slice ][ head | slice ] ... ─► one write ─► socket or TLS
//   next() ◄─ head, span of ─ [ ... | body of the last one, half here | room ] ◄─ read ─
//
// Non-blocking; whoever owns it waits for the descriptor. One thread at a time.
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
  /// `tls`: what the stream finds out about the other side; null without TLS, or where the
  /// handshake is done.
  explicit message_stream(std::unique_ptr<net::byte_stream> stream,
                          std::shared_ptr<const net::tls_outcome> tls = {});

  [[nodiscard]] int fd() const noexcept { return stream_->fd(); }
  /// What to wait for, as poll(2) has it.
  [[nodiscard]] short events() const noexcept;

  /// Queues a message; `crc`: of the body, where it is known.
  void send(const message& m, slice body = {}, std::optional<std::uint32_t> crc = {});
  /// Queues bytes that are no message.
  void send_bytes(slice bytes);
  [[nodiscard]] std::size_t queued_bytes() const noexcept { return queued_; }
  /// Writes what the socket takes. Errors: unavailable, unauthenticated; the stream is broken.
  [[nodiscard]] tl::expected<void, error> flush();

  /// Reads once. False: nothing was there. Errors: as flush(), and where the other side has ended.
  [[nodiscard]] tl::expected<bool, error> read();
  struct received {
    message head;
    std::span<const std::byte> body;  // valid until the next read()
  };
  /// The next whole message of what was read. Errors: damage.
  [[nodiscard]] tl::expected<std::optional<received>, error> next();
  /// What was read and is no message; `take` bytes of it are done with.
  [[nodiscard]] std::span<const std::byte> unread() const noexcept {
    return {in_->data() + begin_, end_ - begin_};
  }
  void skip(std::size_t bytes) noexcept { begin_ += bytes; }
  /// A message has begun and is not whole.
  [[nodiscard]] bool is_half() const noexcept { return begin_ != end_; }

 private:
  struct piece {
    encoded_message head{};
    std::uint8_t head_bytes = 0;
    slice body;
    [[nodiscard]] std::size_t size() const noexcept { return head_bytes + body.size(); }
  };
  static constexpr std::size_t chunks_at_once = 32;

  void make_room();
  void account_sent(std::size_t bytes);
  [[nodiscard]] tl::unexpected<error> broken(const net::io_result& by) const;

  std::unique_ptr<net::byte_stream> stream_;
  std::shared_ptr<const net::tls_outcome> tls_;

  routing::ring<piece> out_;
  routing::ring<piece>::position first_ = 0;  // of out_; while there is one
  std::size_t sent_ = 0;                      // of the first piece
  std::size_t queued_ = 0;                    // bytes
  bool blocked_ = false;                      // the socket takes no more for now
  bool needs_read_ = false;                   // TLS says nothing before it has heard something

  ref<buffer> in_;
  std::size_t begin_ = 0;  // of what next() has not seen
  std::size_t end_ = 0;
  std::size_t wanted_ = 0;  // bytes of the message that is half here; 0: not known
};

}  // namespace blixard::disks
