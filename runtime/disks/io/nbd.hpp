// The NBD server through which QEMU accesses a replicated disk. It implements only what QEMU's
// client uses: the fixed newstyle handshake, structured replies to reads, and block status.
//
//   https://github.com/NetworkBlockDevice/nbd/blob/master/doc/proto.md
//
// next() returns one request at a time; reply() answers by handle, in any order. Write data is read
// from the socket directly into its final buffer. Small writes, which arrive many per read, are
// copied once. Read data is not copied. Non-blocking, single-threaded, one client per socket.
#pragma once

#include <sys/uio.h>

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <tl/expected.hpp>
#include <utility>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/disks/files/direct_io.hpp"
#include "runtime/net/routing/buffer_pool.hpp"

namespace blixard::disks {

struct nbd_request {
  enum class kind : std::uint8_t { read, write, zeroes, trim, flush, block_status };
  kind what = kind::flush;
  bool durable = false;  // the write must be durable before the reply (FUA)
  std::uint64_t handle = 0;
  std::uint64_t offset = 0;
  std::uint32_t length = 0;
  aligned_buffer data;  // writes only
};

/// Creates a socket pair with buffers for large writes. The first socket is for the server; QEMU
/// inherits the second.
[[nodiscard]] tl::expected<std::pair<unique_fd, unique_fd>, error> make_nbd_pair();

class nbd_server {
 public:
  static constexpr std::uint32_t request_max_bytes = 1U << 20U;
  /// A client that leaves this many replies unread is disconnected. QEMU has at most 16.
  static constexpr std::size_t unsent_max = 64;

  /// `bytes` is the size of the disk, and all requests must be multiples of `alignment`. `pool`
  /// must outlive the server, but buffers taken from it may outlive the pool.
  nbd_server(unique_fd socket, std::uint64_t bytes, std::uint32_t alignment,
             routing::buffer_pool& pool);

  /// Returns -1 once the connection is closed.
  [[nodiscard]] int fd() const noexcept { return socket_.get(); }
  [[nodiscard]] short events() const noexcept;
  /// Returns true if the client has sent NBD_CMD_DISC, which means that it finished all its I/O.
  [[nodiscard]] bool has_disconnected() const noexcept { return disconnected_; }

  /// Reads from the socket once; then call next() until it returns nothing. Returns false if no
  /// data was available or the client has gone. Fails if the client does not use the NBD protocol.
  [[nodiscard]] tl::expected<bool, error> read();
  /// Returns true if a complete request is buffered.
  [[nodiscard]] bool has_next() const noexcept;
  /// Returns the next complete request. Invalid requests are answered internally.
  [[nodiscard]] std::optional<nbd_request> next();

  /// Queues a reply. `code` is an errno value, or 0 for success. A read's result is in `to.data`.
  void reply(const nbd_request& to, int code);
  /// Queues the reply to a block_status request: its first `length` bytes are a hole, or data.
  void reply_status(const nbd_request& to, std::uint32_t length, bool is_hole);
  /// Sends as much of the queued output as the socket accepts.
  void flush();

 private:
  enum class phase : std::uint8_t { flags, options, requests };
  struct output {
    std::array<std::byte, 32> head = {};
    std::size_t head_bytes = 0;
    slice data;
  };

  [[nodiscard]] std::span<const std::byte> unread() const noexcept {
    return {in_.data() + begin_, end_ - begin_};
  }
  [[nodiscard]] tl::expected<void, error> run_handshake();
  [[nodiscard]] bool parse_client_flags();
  [[nodiscard]] tl::expected<bool, error> parse_option();
  void answer_option(std::uint32_t option, std::uint32_t what, std::span<const std::byte> data);
  void answer_export(std::uint32_t option);
  void answer_contexts(std::span<const std::byte> query);
  [[nodiscard]] bool is_valid(const nbd_request& r) const noexcept;
  [[nodiscard]] bool round_inwards(nbd_request& trim) const noexcept;
  void begin_write(nbd_request r);
  void put(std::span<const std::byte> head, slice data = {});
  void disconnect() noexcept { socket_.reset(); }

  unique_fd socket_;
  const std::uint64_t bytes_;
  const std::uint32_t alignment_;
  routing::buffer_pool& pool_;
  phase phase_ = phase::flags;
  bool disconnected_ = false;
  bool is_structured_ = false;  // the client has asked for structured replies

  std::vector<std::byte> in_;
  std::size_t begin_ = 0;
  std::size_t end_ = 0;
  std::optional<nbd_request> partial_write_;  // a write whose data is still arriving
  std::size_t write_received_bytes_ = 0;

  std::vector<output> out_;
  std::size_t sent_ = 0;  // bytes of the first output
};

}  // namespace blixard::disks
