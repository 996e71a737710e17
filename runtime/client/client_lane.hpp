// One connection of the client: writes bytes and reads frames, without tracking requests. Internal
// to client.cpp.
//
//   idle ── start ──► connecting ── hello out ──► greeting ── hello in ──► ready
//     ▲                   │        (after the TLS    │                       │
//     │                   │         handshake)       │                       │
//     └────────────────── any failure: close() ◄─────┴───────────────────────┘
//
// Errors are errc::unauthenticated if TLS is the cause, and errc::unavailable otherwise. Their
// messages follow the node's address, and refer to the node as "it".
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/frame.hpp"
#include "runtime/base/text/endpoint.hpp"
#include "runtime/client/batcher.hpp"
#include "runtime/client/client.hpp"
#include "runtime/net/tls/tls_stream.hpp"

namespace blixard::client {

enum class lane_state : std::uint8_t { idle, connecting, greeting, ready };

class client_lane {
 public:
  /// `how` and `scratch` must outlive the lane. `scratch` is used only with TLS.
  client_lane(int epoll_fd, std::uint32_t index, const options& how, net::tls_scratch& scratch)
      : epoll_(epoll_fd), index_(index), options_(how), scratch_(scratch) {}
  client_lane(const client_lane&) = delete;
  client_lane& operator=(const client_lane&) = delete;
  ~client_lane() = default;

  [[nodiscard]] lane_state state() const noexcept { return state_; }
  [[nodiscard]] node_id peer() const noexcept { return peer_; }
  /// Returns the last hello received, even a refusal. It is kept after the connection closes.
  [[nodiscard]] const greeting& greeted() const noexcept { return last_hello_; }

  enum security : std::uint8_t { as_in_options, without_tls };
  /// Starts connecting. Fails if the address cannot be resolved or dialled.
  tl::expected<void, error> start(const endpoint& to, security how = as_in_options);
  /// Returns true if this side used TLS and the remote side did not.
  [[nodiscard]] bool remote_lacks_tls() const noexcept;
  /// Closes the socket, discards all buffered bytes and returns to `idle`.
  void close() noexcept;

  /// Appends a frame to the output, and returns the stream offset of its first byte.
  std::uint64_t append(const frame_header& h, std::span<const std::byte> body);
  /// Like append(), but a plain put or a get joins those that wait on this connection. The result
  /// is then an offset before the end of their frame, which rises with each of them.
  std::uint64_t append_or_join(const frame_header& h, const slice& body);
  /// Appends the frames of the open batches, so that later requests start new ones.
  void close_batches();
  /// Returns the bytes passed to the kernel or to TLS on this connection.
  [[nodiscard]] std::uint64_t written() const noexcept { return written_; }
  /// Returns the bytes received on this connection.
  [[nodiscard]] std::uint64_t bytes_received() const noexcept { return received_; }
  [[nodiscard]] bool wants_flush() const noexcept {
    return state_ == lane_state::ready && (sent_ < out_.size() || batches_.has_open_batch()) &&
           !blocked_;
  }
  /// Sends as much as the kernel accepts. Fails if the connection is broken.
  tl::expected<void, error> flush();

  /// Handles a writable socket: completes the connect, or continues sending.
  tl::expected<void, error> writable();
  /// Performs one read. Afterwards, call next_frame() until it returns nullopt.
  tl::expected<void, error> readable();

  struct received {
    frame_header header;
    std::span<const std::byte> body;  // valid until the next call on this lane
  };
  /// Returns the next complete frame. The hello is consumed internally and makes the lane ready.
  /// The answer to a batch is returned as one frame for each of its requests (batcher::answer).
  /// Fails on malformed input, or if the hello refuses this client.
  tl::expected<std::optional<received>, error> next_frame();

 private:
  void set_write_interest(bool write);
  void write_frame(const frame_header& h, std::span<const std::byte> body);
  tl::expected<std::optional<received>, error> next_of_batch();
  tl::expected<void, error> send_hello();
  tl::expected<void, error> accept_hello(std::span<const std::byte> body);
  void reserve_input();
  [[nodiscard]] std::unique_ptr<net::byte_stream> make_stream(unique_fd fd);
  [[nodiscard]] error io_error(const net::io_result& by) const;

  int epoll_;
  std::uint32_t index_;
  const options& options_;
  net::tls_scratch& scratch_;
  lane_state state_ = lane_state::idle;
  std::unique_ptr<net::byte_stream> stream_;
  std::shared_ptr<net::tls_outcome> tls_;  // handshake result; null without TLS
  bool blocked_ = false;                   // the kernel's buffer is full; waiting for EPOLLOUT
  bool want_read_ = false;                 // sending must wait for the TLS handshake
  node_id peer_;
  greeting last_hello_;
  bool takes_batches_ = false;  // all nodes of the cluster know batches
  batcher batches_;
  std::string out_;
  std::size_t sent_ = 0;  // bytes of out_ already written
  std::uint64_t written_ = 0;
  std::uint64_t appended_ = 0;
  std::uint64_t received_ = 0;
  std::vector<std::byte> in_;
  std::size_t in_begin_ = 0;
  std::size_t in_end_ = 0;
  bool peer_closed_ = false;
};

}  // namespace blixard::client
