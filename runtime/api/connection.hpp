// One HTTP connection. It handles requests one at a time, with a deadline for each phase.
//
//    ┌──────────────────────────────────────────────────────┐
//    └─► head ─► authentication ─► body ─► exchange ─► answer ─► closing
//                                              │   or pieces      ▲
//                                              └─► stream ────────┘
//
// The next request is not parsed until the previous response has been sent, so a connection holds
// at most one request and one response. Before closing, it drains its input: closing a socket with
// unread bytes would reset the connection and could destroy the response.
//
// Server thread only.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "runtime/api/service.hpp"
#include "runtime/api/transport/exchange.hpp"
#include "runtime/api/transport/limits.hpp"
#include "runtime/api/transport/node_port.hpp"
#include "runtime/net/io/byte_stream.hpp"
#include "runtime/net/tls/tls_stream.hpp"

namespace blixard::api {

/// State shared by all connections of a server.
struct server_shared {
  const server_limits limits;
  node_gateway& gateway;
  service& requests;
  std::function<http_answer(const http_request&)> answer_all;  // if set, replaces `requests`
  server_counters& counters;
  std::function<void(std::uint64_t id)>
      wake;  // calls proceed() on that connection later in this turn
  std::vector<char> scratch = std::vector<char>(net::byte_stream::read_min_bytes);
  std::size_t body_bytes = 0;  // total size of incomplete request bodies
  std::size_t streams = 0;
  std::size_t list_bytes = 0;  // held by long responses
};

class connection final : net::io_handler, client_end {
 public:
  /// The stream writes its handshake result to `tls`, which is null without TLS.
  connection(server_shared& shared, std::uint64_t id, const net::address& remote,
             std::unique_ptr<net::byte_stream> stream, std::shared_ptr<const net::tls_outcome> tls);
  ~connection();
  connection(const connection&) = delete;
  connection& operator=(const connection&) = delete;

  /// Makes as much progress as possible. Returns false once the connection is closed.
  [[nodiscard]] bool proceed();
  /// Checks the deadlines.
  void tick();

  /// Returns when the connection became idle, or nullopt if the node is working on a request.
  [[nodiscard]] std::optional<std::uint64_t> idle_since_ms() const;
  [[nodiscard]] std::size_t unsent() const override {
    return out_.size() - out_written_ + tls_buffered_;
  }
  [[nodiscard]] std::uint64_t unsent_since_ms() const noexcept { return unsent_since_ms_; }
  /// Returns the memory that a long response holds, or 0.
  [[nodiscard]] std::size_t list_bytes() const { return long_ ? long_->bytes() : 0; }
  [[nodiscard]] std::uint64_t phase_start_ms() const noexcept { return phase_start_ms_; }

 private:
  enum class phase : std::uint8_t {
    head,
    authentication,
    body,
    exchange,
    stream,
    long_head,
    long_body,
    closing,
    draining,
    closed
  };
  /// A request that is still being received.
  struct incoming_request {
    std::string head;  // `request` points into it
    http_request request;
    service::admitted admitted;
    std::optional<tl::expected<void, http_answer>> verdict;  // of the authentication
    http_chunks chunks;
    std::string body;
  };

  void on_io(std::uint32_t events) noexcept override;
  void answer(const http_answer& response) override;
  void answer_in_pieces(std::unique_ptr<long_response> response) override;
  void open_stream(const http_answer& head) override;
  void write(std::string_view bytes) override;
  void end_stream() override { enter(phase::closing); }
  [[nodiscard]] std::string& received() override { return in_; }
  void wake_at(std::uint64_t mono_ms) override;
  [[nodiscard]] cli::task_clock now() const override;
  [[nodiscard]] bool accepts_chunks() const override { return accepts_chunks_; }

  void enter(phase next);
  void wake();
  void read();
  void flush();
  [[nodiscard]] bool advance();
  [[nodiscard]] bool read_head();
  void authenticate();
  void begin_body();
  [[nodiscard]] std::size_t body_max_bytes() const;
  [[nodiscard]] bool read_body();
  void begin_exchange();
  void release_request();
  void send_long_head();
  void send_piece();
  void release_long_response();
  void refuse(const error& why, int status = 0);
  void drop(const error& why, int status = 0);  // refuses, and counts the connection as dropped
  void watch();
  [[nodiscard]] bool is_exchanging() const noexcept;
  [[nodiscard]] std::optional<net::proof> certificate() const;
  [[nodiscard]] client::port& port_for(const std::optional<net::proof>& credentials);
  void log_request(int status);

  server_shared& shared_;
  net::loop& loop_;
  const std::uint64_t id_;
  const net::address remote_;
  const std::unique_ptr<net::byte_stream> stream_;
  const std::shared_ptr<const net::tls_outcome> tls_;
  bool needs_owner_check_;  // until the first request; anybody may read the metrics
  std::optional<node_port> port_;
  std::string port_token_;  // the token hash that port_ was opened with
  std::unique_ptr<incoming_request> incoming_;
  std::string request_line_;            // for the log, until the request is answered
  std::unique_ptr<exchange> exchange_;  // declared after port_, so destroyed first
  std::unique_ptr<long_response> long_;
  std::string in_;
  std::string out_;
  std::size_t out_written_ = 0;   // bytes of out_ already written
  std::size_t tls_buffered_ = 0;  // bytes buffered in TLS, not yet accepted by the socket
  net::timer_id timer_;
  std::uint64_t phase_start_ms_ = 0;  // start of the phase; for a head, its first byte
  std::uint64_t unsent_since_ms_ = 0;
  std::uint32_t epoll_events_ = 0;
  phase phase_ = phase::head;
  bool awaits_first_request_ = true;  // no request received yet
  bool has_had_turn_ = false;         // this call of proceed() has begun a request or made a piece
  bool keeps_alive_ = false;
  bool accepts_chunks_ = true;
  bool wants_head_only_ = false;
  bool counts_as_stream_ = false;
  bool input_ended_ = false;
  bool wake_pending_ = false;
};

}  // namespace blixard::api
