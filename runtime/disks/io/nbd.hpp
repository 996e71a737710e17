// A disk as QEMU sees it through a socket: the server's end of NBD, as much of it as QEMU's client
// and qemu-img speak (fixed newstyle handshake, simple replies).
//
//   https://github.com/NetworkBlockDevice/nbd/blob/master/doc/proto.md
//
// Requests come out one by one, replies go in with their handle, in any order. The data of a write
// are read from the socket to where they stay; small ones, which come many at a time, are copied
// once. Non-blocking, one thread, one client for the life of the socket.
#pragma once

#include <sys/uio.h>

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
#include "runtime/net/routing/buffer_pool.hpp"

namespace blixard::disks {

struct nbd_request {
  enum class kind : std::uint8_t { read, write, zeroes, flush };
  kind what = kind::flush;
  bool durable = false;  // of a write: when it is answered (FUA)
  std::uint64_t handle = 0;
  std::uint64_t offset = 0;
  std::uint32_t length = 0;
  slice data;  // of a write
};

/// A pair of sockets for it, with room for large writes: ours, and the one that QEMU inherits.
[[nodiscard]] tl::expected<std::pair<unique_fd, unique_fd>, error> make_nbd_pair();

class nbd_server {
 public:
  static constexpr std::uint32_t request_max_bytes = 1U << 20U;

  /// `bytes`: the size of the disk. The pool outlives it, but not its buffers.
  nbd_server(unique_fd socket, std::uint64_t bytes, routing::buffer_pool& pool);

  /// -1 once the client is gone.
  [[nodiscard]] int fd() const noexcept { return socket_.get(); }
  [[nodiscard]] short events() const noexcept;
  /// It has said that it ends, and that all is done.
  [[nodiscard]] bool said_goodbye() const noexcept { return goodbye_; }

  /// Reads once; then call next() until there is nothing. False: nothing was there, or the client
  /// is gone. Errors: it speaks something else.
  [[nodiscard]] tl::expected<bool, error> read();
  /// next() has something.
  [[nodiscard]] bool has_next() const noexcept;
  /// The next whole request; those that need nobody are answered here.
  [[nodiscard]] std::optional<nbd_request> next();

  /// `code`: errno, 0: done. `data`: of a read.
  void reply(std::uint64_t handle, int code, const slice& data = {});
  /// Sends what the socket takes.
  void flush();

 private:
  enum class phase : std::uint8_t { flags, options, requests };

  [[nodiscard]] std::span<const std::byte> unread() const noexcept {
    return {in_.data() + begin_, end_ - begin_};
  }
  [[nodiscard]] tl::expected<void, error> shake_hands();
  [[nodiscard]] bool take_flags();
  [[nodiscard]] tl::expected<bool, error> take_option();
  void answer_option(std::uint32_t option, std::uint32_t what, std::span<const std::byte> data);
  void answer_export(std::uint32_t option);
  void put(const void* bytes, std::size_t size);
  void lose() noexcept { socket_.reset(); }

  unique_fd socket_;
  const std::uint64_t bytes_;
  routing::buffer_pool& pool_;
  phase phase_ = phase::flags;
  bool goodbye_ = false;

  std::vector<std::byte> in_;
  std::size_t begin_ = 0;
  std::size_t end_ = 0;
  std::optional<nbd_request> half_;  // a write whose data are still coming, to `into_`
  ref<buffer> into_;
  std::size_t have_ = 0;

  std::vector<std::byte> out_;
  std::size_t sent_ = 0;
};

}  // namespace blixard::disks
