// The interface through which a connection reads and writes bytes, with or without TLS.
//
// There are two implementations: the plain socket, and TLS (tls_stream.hpp). The TLS stream
// decrypts and encrypts inside the same calls, and buffers output that the socket has not accepted
// yet.
#pragma once

#include <sys/uio.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>

#include "runtime/net/io/socket.hpp"

namespace blixard::net {

enum class io_status : std::uint8_t {
  ok,
  would_block,  // retry when the socket is ready
  needs_read,   // a write must wait for a read, because the TLS handshake is in progress
  end,          // the remote side has finished sending
  cut,          // TLS only: the stream ended without close_notify
  failed,       // socket error, see io_result::error
  refused,      // TLS only: one side rejected the other, or the input is not TLS
};

struct io_result {
  io_status status = io_status::ok;
  std::size_t bytes = 0;  // set with `ok`; 0 only for an empty write
  int error = 0;          // errno; set with `failed`
  // Bytes of TLS output that the socket has not accepted yet. If this is not 0, write again when
  // the socket is ready, even with no new data. Always 0 without TLS.
  std::size_t held = 0;
};

struct tls_scratch;

class byte_stream {
 public:
  static constexpr std::size_t read_min_bytes = 64 * 1024;

  virtual ~byte_stream() = default;
  /// Fills the regions in order. Their total size must be at least `read_min_bytes`.
  virtual io_result read(std::span<const iovec> into) noexcept = 0;
  /// Writes the regions in order; may write only a prefix.
  virtual io_result write(std::span<const iovec> from) noexcept = 0;
  /// Ends the output; only empty writes may follow. Returns the bytes still buffered
  /// (io_result::held).
  virtual std::size_t finish_writing() noexcept = 0;
  /// Prepares the stream for use by another thread, which supplies its own scratch space.
  virtual void move_to(tls_scratch& /*scratch*/) noexcept {}
  /// The descriptor whose readiness drives this stream.
  [[nodiscard]] virtual int fd() const noexcept = 0;
};

[[nodiscard]] std::unique_ptr<byte_stream> make_socket_stream(unique_fd fd);

}  // namespace blixard::net
