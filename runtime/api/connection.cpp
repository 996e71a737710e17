#include "runtime/api/connection.hpp"

#include <sys/epoll.h>
#include <sys/socket.h>

#include <algorithm>
#include <utility>

#include "runtime/api/responses.hpp"
#include "runtime/api/transport/websocket.hpp"
#include "runtime/base/os/durations.hpp"
#include "runtime/base/os/log.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/net/io/local_owner.hpp"

namespace blixard::api {
namespace {

/// Reading pauses while this much input is buffered after the current request.
constexpr std::size_t read_ahead_max_bytes = websocket::frame_max_bytes;

error bad_request(std::string message, std::string hint = {}) {
  return make_error(errc::invalid_argument, std::move(message), std::move(hint));
}

error overloaded_error(std::string message) {
  auto out = make_error(errc::overloaded, std::move(message), "try again, or use another node");
  out.retry_after_ms = 1000;
  return out;
}

/// An idle connection holds no buffers.
void release_if_empty(std::string& bytes) {
  if (bytes.empty()) std::string{}.swap(bytes);
}

}  // namespace

connection::connection(server_shared& shared, std::uint64_t id, const net::address& remote,
                       std::unique_ptr<net::byte_stream> stream,
                       std::shared_ptr<const net::tls_outcome> tls)
    : shared_(shared),
      loop_(shared.gateway.server_loop),
      id_(id),
      remote_(remote),
      stream_(std::move(stream)),
      tls_(std::move(tls)),
      needs_owner_check_(!tls_ && !shared.answer_all),
      phase_start_ms_(loop_.now_ns() / ns_per_ms),
      epoll_events_(EPOLLIN) {
  if (loop_.watch(stream_->fd(), epoll_events_, *this) != 0) enter(phase::closed);
}

connection::~connection() {
  release_request();
  release_long_response();
  loop_.unwatch(stream_->fd());
  shared_.gateway.waiting_bytes -= out_.size();
}

cli::task_clock connection::now() const { return {loop_.now_ns() / ns_per_ms, unix_time_ms()}; }

bool connection::is_exchanging() const noexcept {
  return phase_ == phase::exchange || phase_ == phase::stream;
}

std::optional<std::uint64_t> connection::idle_since_ms() const {
  return is_exchanging() || long_ ? std::nullopt : std::optional{phase_start_ms_};
}

void connection::enter(phase next) {
  if (phase_ == phase::closed) return;
  phase_ = next;
  phase_start_ms_ = now().mono_ms;
  wake();
}

void connection::wake() {
  if (!std::exchange(wake_pending_, true)) shared_.wake(id_);
}

void connection::wake_at(std::uint64_t mono_ms) {
  loop_.cancel(timer_);
  const auto now_ms = now().mono_ms;
  timer_ = loop_.after((std::max(mono_ms, now_ms) - now_ms) * ns_per_ms, [this] { wake(); });
}

bool connection::proceed() {
  has_had_turn_ = false;
  do flush();
  while (advance());
  wake_pending_ = false;
  if (phase_ == phase::closed) return false;
  release_if_empty(in_);
  watch();
  return true;
}

/// Performs one step. Returns true if another step may be possible.
bool connection::advance() {
  if (exchange_ && !is_exchanging()) release_request();
  const auto before = phase_;
  switch (phase_) {
    case phase::head:
      if (unsent() != 0) return false;
      if (has_had_turn_ && !in_.empty()) {  // let other clients go between pipelined requests
        wake_at(0);
        return false;
      }
      if (read_head()) return true;
      if (input_ended_) enter(phase::closed);
      break;
    case phase::authentication:
      if (incoming_->verdict) begin_body();
      break;
    case phase::body:
      if (read_body()) return true;
      if (input_ended_) refuse(bad_request("the request body is incomplete"));
      break;
    case phase::exchange:
    case phase::stream: {
      if (input_ended_ && counts_as_stream_) {
        enter(phase::closed);
        break;
      }
      const auto waiting = unsent();
      exchange_->turn();
      if (unsent() != waiting) return true;
      break;
    }
    case phase::long_head:
    case phase::long_body:
      if (unsent() != 0) return false;
      if (std::exchange(has_had_turn_, true)) {  // let other clients go between two pieces
        wake_at(0);
        return false;
      }
      phase_ == phase::long_head ? send_long_head() : send_piece();
      return true;
    case phase::closing:
      if (unsent() != 0) return false;
      tls_buffered_ = stream_->finish_writing();
      enter(phase::draining);
      break;
    case phase::draining:
      in_.clear();
      if (input_ended_) enter(phase::closed);
      break;
    case phase::closed:
      break;
  }
  return phase_ != before;
}

// ---------------------------------------------------------------- the socket

void connection::on_io(std::uint32_t events) noexcept {
  if ((events & EPOLLIN) != 0)
    read();
  else if ((events & (EPOLLERR | EPOLLHUP)) != 0)
    enter(phase::closed);
  wake();
}

void connection::read() {
  const iovec into{shared_.scratch.data(), shared_.scratch.size()};
  const auto got = stream_->read({&into, 1});
  if (tls_buffered_ == 0 && out_.empty()) unsent_since_ms_ = now().mono_ms;
  tls_buffered_ = got.held;
  if (got.status == net::io_status::ok) {
    if (phase_ == phase::head && in_.empty() && !awaits_first_request_)
      phase_start_ms_ = now().mono_ms;
    in_.append(shared_.scratch.data(), got.bytes);
  } else if (got.status == net::io_status::end || got.status == net::io_status::cut) {
    input_ended_ = true;
    if (phase_ == phase::exchange) phase_start_ms_ = now().mono_ms;
  } else if (got.status != net::io_status::would_block) {
    if (tls_ && tls_->problem && tls_->problem->what == net::tls_failure::plaintext) {
      const auto text =
          encode_http_answer(failure(bad_request("this address requires HTTPS",
                                                 "use a URL that starts with https://")),
                             false, false);
      (void)::send(stream_->fd(), text.data(), text.size(), MSG_NOSIGNAL);
    }
    enter(phase::closed);
  }
}

void connection::write(std::string_view bytes) {
  if (unsent() == 0) unsent_since_ms_ = now().mono_ms;
  out_.append(bytes);
  shared_.gateway.waiting_bytes += bytes.size();
  wake();
}

void connection::flush() {
  while (unsent() != 0 && phase_ != phase::closed) {
    const iovec from{out_.data() + out_written_, out_.size() - out_written_};
    const auto put = stream_->write({&from, from.iov_len == 0 ? 0U : 1U});
    tls_buffered_ = put.held;
    out_written_ += put.bytes;
    if (put.status == net::io_status::would_block) break;
    if (put.status != net::io_status::ok) enter(phase::closed);
    if (tls_buffered_ != 0) break;
  }
  if (out_written_ != out_.size()) return;
  shared_.gateway.waiting_bytes -= out_.size();
  out_.clear();
  out_written_ = 0;
  release_if_empty(out_);
}

void connection::watch() {
  const bool reads = !input_ended_ && in_.size() < read_ahead_max_bytes;
  const std::uint32_t events = (reads ? EPOLLIN : 0U) | (unsent() != 0 ? EPOLLOUT : 0U);
  if (std::exchange(epoll_events_, events) != events) loop_.change(stream_->fd(), events);
}

void connection::tick() {
  if (port_) port_->process();
  const auto& most = shared_.limits;
  const auto now_ms = now().mono_ms;
  const auto elapsed_ms = now_ms - phase_start_ms_;
  const bool has_partial_head = phase_ == phase::head && !in_.empty() && unsent() == 0;
  if ((has_partial_head && elapsed_ms > most.head_ms) ||
      (phase_ == phase::body && elapsed_ms > most.body_ms))
    return drop(bad_request("the request did not arrive in time"), 408);
  if (unsent() != 0 && now_ms - unsent_since_ms_ > most.answer_ms) {
    ++shared_.counters.dropped;
    return enter(phase::closed);
  }
  // A client that has half-closed still gets its response, but only within answer_ms.
  if ((phase_ == phase::head && !has_partial_head &&
       elapsed_ms > (awaits_first_request_ ? most.head_ms : most.idle_ms)) ||
      (phase_ == phase::exchange && input_ended_ && elapsed_ms > most.answer_ms) ||
      (phase_ == phase::draining && elapsed_ms > most.drain_ms))
    enter(phase::closed);
}

// ---------------------------------------------------------------- requests

bool connection::read_head() {
  const auto most = shared_.limits.head_max_bytes;
  const auto end = std::string_view(in_).substr(0, most).find("\r\n\r\n");
  if (end == std::string_view::npos) {
    if (awaits_first_request_ && !tls_ && in_.starts_with("\x16\x03"))
      refuse(bad_request("this address serves HTTP without TLS",
                         "use a URL that starts with http://"));
    else if (in_.size() >= most)
      refuse(bad_request("the request headers are larger than " + format_size(most)), 431);
    return phase_ != phase::head;
  }
  ++shared_.counters.requests;
  awaits_first_request_ = false;
  has_had_turn_ = true;
  incoming_ = std::make_unique<incoming_request>();
  incoming_->head = in_.substr(0, end + 4);
  in_.erase(0, end + 4);
  auto parsed = parse_http_request(incoming_->head);
  if (!parsed || !*parsed) {
    refuse(bad_request("the request is not valid HTTP/1.1, or uses an unsupported feature"),
           parsed ? 400 : parsed.error());
    return true;
  }
  const auto& request = incoming_->request = std::move(**parsed);
  if (is_logged(log_level::debug))  // the query and the headers may contain secrets
    request_line_ = std::string{request.method} + " " + excerpt(request.path);
  wants_head_only_ = request.method == "HEAD";
  keeps_alive_ = request.keep_alive;
  accepts_chunks_ = request.accepts_chunks;
  if (const auto why = needs_owner_check_ ? net::check_local_owner(stream_->fd()) : std::nullopt) {
    refuse(*why);
    return true;
  }
  needs_owner_check_ = false;
  auto admitted = shared_.answer_all ? tl::unexpected(shared_.answer_all(request))
                                     : shared_.requests.admit(request, certificate());
  if (!admitted) {
    keeps_alive_ = keeps_alive_ && !request.has_body();
    answer(admitted.error());
    return true;
  }
  incoming_->admitted = std::move(*admitted);
  authenticate();
  return true;
}

void connection::authenticate() {
  enter(phase::authentication);
  if (!incoming_->admitted.needs_authentication()) {
    incoming_->verdict.emplace();
    return;
  }
  // The port always answers, and the request is not released before that.
  service::authenticate(port_for(incoming_->admitted.credentials),
                        [this](auto verdict) { incoming_->verdict = std::move(verdict); });
}

void connection::begin_body() {
  const auto& request = incoming_->request;
  if (!*incoming_->verdict) {
    keeps_alive_ = keeps_alive_ && !request.has_body();
    return answer(incoming_->verdict->error());
  }
  if (incoming_->admitted.uploads()) {
    keeps_alive_ = false;  // the response may be sent before the whole body is read
    return begin_exchange();
  }
  enter(phase::body);
  if (request.lists("expect", "100-continue") && request.body_bytes <= body_max_bytes())
    write("HTTP/1.1 100 Continue\r\n\r\n");
}

std::size_t connection::body_max_bytes() const {
  const bool is_command = incoming_->admitted.type == service::admitted::kind::command;
  return is_command ? shared_.limits.body_max_bytes : shared_.limits.login_max_bytes;
}

bool connection::read_body() {
  auto& a = *incoming_;
  const auto before = a.body.size();
  tl::expected<std::size_t, int> used =
      std::min<std::uint64_t>(a.request.body_bytes - before, in_.size());
  if (a.request.is_chunked)
    used = a.chunks.take(in_, a.body);
  else
    a.body.append(in_, 0, *used);
  in_.erase(0, used.value_or(0));
  shared_.body_bytes += a.body.size() - before;
  const auto most = body_max_bytes();
  if (!used)
    refuse(bad_request("the chunked request body is malformed"));
  else if (std::max<std::uint64_t>(a.request.body_bytes, a.body.size()) > most)
    refuse(make_error(errc::too_large, "the request body is larger than " + format_size(most)));
  else if (a.request.is_chunked ? a.chunks.is_complete() : a.body.size() == a.request.body_bytes)
    begin_exchange();
  else if (shared_.body_bytes > shared_.limits.bodies_max_bytes &&
           a.body.size() > read_ahead_max_bytes)
    drop(overloaded_error("this node is receiving too many large requests"));
  return phase_ != phase::body;
}

void connection::begin_exchange() {
  auto& a = *incoming_;
  const bool streams = a.admitted.streams();
  if (streams && shared_.streams >= shared_.limits.streams_max())
    return refuse(overloaded_error(
        "this node has reached its limit of open streams, consoles and transfers"));
  auto begun = shared_.requests.begin(
      a.request, std::move(a.admitted), a.body,
      [this](const auto& credentials) -> client::port& { return port_for(credentials); }, *this);
  if (!begun) return answer(begun.error());
  release_request();
  exchange_ = std::move(*begun);
  counts_as_stream_ = streams;
  shared_.streams += streams ? 1 : 0;
  enter(phase::exchange);
}

void connection::release_request() {
  if (incoming_) shared_.body_bytes -= incoming_->body.size();
  incoming_.reset();
  exchange_.reset();
  shared_.streams -= std::exchange(counts_as_stream_, false) ? 1 : 0;
  loop_.cancel(timer_);
}

std::optional<net::proof> connection::certificate() const {
  if (!tls_) return std::nullopt;
  return net::proof{tls_->other, tls_->key, tls_->certificate_ends, {}};
}

/// Returns the port for these credentials. A proxy may send several users' requests on one
/// connection, so the port is reopened when the token changes.
client::port& connection::port_for(const std::optional<net::proof>& credentials) {
  const auto token = credentials ? credentials->token : std::string{};
  if (!port_ || token != port_token_)
    port_.emplace(shared_.gateway, remote_, credentials, [this] { wake(); });
  port_token_ = token;
  return *port_;
}

// ---------------------------------------------------------------- responses

void connection::log_request(int status) {
  if (!request_line_.empty())
    logger{}.debug("HTTP " + std::exchange(request_line_, {}) + " from " + remote_.to_string() +
                   ": " + std::to_string(status));
}

void connection::answer(const http_answer& response) {
  log_request(response.status);
  write(encode_http_answer(response, keeps_alive_, std::exchange(wants_head_only_, false)));
  // An exchange may be the caller, so it is destroyed later, in advance().
  if (incoming_) release_request();
  enter(keeps_alive_ ? phase::head : phase::closing);
}

void connection::answer_in_pieces(std::unique_ptr<long_response> response) {
  if (shared_.list_bytes >= shared_.limits.lists_max_bytes() && response->may_be_refused())
    return answer(failure(overloaded_error("this node is sending too many long lists")));
  long_ = std::move(response);
  shared_.list_bytes += long_->bytes();
  enter(phase::long_head);
}

void connection::send_long_head() {
  auto head = long_->head();
  if (!head) return;
  if (!head->body.empty()) {
    release_long_response();
    return answer(*head);
  }
  log_request(head->status);
  keeps_alive_ = keeps_alive_ && accepts_chunks_;
  // Without a type of its own, the head gets no Content-Length.
  head->headers += "Content-Type: " + std::string{std::exchange(head->content_type, {})} + "\r\n";
  if (accepts_chunks_) head->headers += "Transfer-Encoding: chunked\r\n";
  write(encode_http_answer(*head, keeps_alive_, true));
  if (!std::exchange(wants_head_only_, false)) return enter(phase::long_body);
  release_long_response();
  enter(keeps_alive_ ? phase::head : phase::closing);
}

void connection::send_piece() {
  const auto piece = long_->next();
  if (!piece) return enter(phase::closed);
  if (!piece->empty()) write(accepts_chunks_ ? http_chunk(*piece) : *piece);
  if (!long_->has_ended()) return;
  if (accepts_chunks_) write(http_chunk({}));
  release_long_response();
  enter(keeps_alive_ ? phase::head : phase::closing);
}

void connection::release_long_response() {
  shared_.list_bytes -= list_bytes();
  long_.reset();
}

void connection::refuse(const error& why, int status) {
  keeps_alive_ = false;
  answer(failure(why, status));
}

void connection::drop(const error& why, int status) {
  ++shared_.counters.dropped;
  refuse(why, status);
}

void connection::open_stream(const http_answer& head) {
  log_request(head.status);
  write(encode_http_opening(head));
  enter(phase::stream);
}

}  // namespace blixard::api
