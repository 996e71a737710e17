#include "runtime/client/client_lane.hpp"

#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/epoll.h>
#include <sys/socket.h>

#include <cerrno>
#include <chrono>
#include <cstring>
#include <memory>
#include <optional>

#include "messages/check.hpp"
#include "messages/domain/levels.hpp"
#include "messages/limits.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/net/tls/tls_credentials.hpp"

namespace blixard::client {
namespace {

constexpr std::size_t read_bytes = 64 * limits::KiB;

tl::unexpected<error> failed(std::string why) {
  return tl::unexpected(make_error(errc::unavailable, std::move(why)));
}
tl::unexpected<error> failed_with_errno() { return failed(system_text()); }

using address_list = std::unique_ptr<addrinfo, decltype(&freeaddrinfo)>;

tl::expected<address_list, error> resolve(const endpoint& to) {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  hints.ai_flags = AI_NUMERICSERV;
  addrinfo* found = nullptr;
  const int rc = getaddrinfo(to.host.c_str(), std::to_string(to.port).c_str(), &hints, &found);
  if (rc != 0) return failed(gai_strerror(rc));
  return address_list(found, freeaddrinfo);
}

}  // namespace

tl::expected<void, error> client_lane::start(const endpoint& to, security how) {
  CHECK(state_ == lane_state::idle);
  const auto addresses = resolve(to);
  if (!addresses) return tl::unexpected(addresses.error());
  const auto& a = **addresses;
  unique_fd fd{::socket(a.ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0)};
  if (!fd) return failed_with_errno();
  const int on = 1;
  ::setsockopt(fd.get(), IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  if (::connect(fd.get(), a.ai_addr, a.ai_addrlen) != 0 && errno != EINPROGRESS)
    return failed_with_errno();
  stream_ =
      how == without_tls ? net::make_socket_stream(std::move(fd)) : make_stream(std::move(fd));
  state_ = lane_state::connecting;
  epoll_event event{};
  event.events = EPOLLOUT;
  event.data.u32 = index_;
  CHECK_EQ(::epoll_ctl(epoll_, EPOLL_CTL_ADD, stream_->fd(), &event), 0);
  return {};
}

std::unique_ptr<net::byte_stream> client_lane::make_stream(unique_fd fd) {
  if (!options_.tls) return net::make_socket_stream(std::move(fd));
  tls_ = std::make_shared<net::tls_outcome>();
  return std::make_unique<net::tls_stream>(
      std::move(fd),
      net::tls_stream_options{.dials = true, .expected_node = {}, .plain_answer = {}},
      options_.tls->context(monotonic_ns()).get(), scratch_, tls_);
}

bool client_lane::remote_lacks_tls() const noexcept {
  return tls_ && tls_->problem && tls_->problem->what == net::tls_failure::plaintext;
}

error client_lane::io_error(const net::io_result& by) const {
  if (by.status == net::io_status::refused) {
    const auto& why = *tls_->problem;
    // A handshake also breaks off if the node crashes, so that does not count as a rejection.
    const auto code =
        why.what == net::tls_failure::closed ? errc::unavailable : errc::unauthenticated;
    return make_error(code, why.message, why.hint);
  }
  if (by.status == net::io_status::cut)
    return make_error(errc::unavailable, "the connection was closed unexpectedly");
  return make_error(errc::unavailable, system_text(by.error));
}

void client_lane::close() noexcept {
  stream_.reset();
  tls_.reset();
  state_ = lane_state::idle;
  blocked_ = false;
  want_read_ = false;
  peer_closed_ = false;
  peer_ = {};
  batches_ = {};
  out_.clear();
  sent_ = 0;
  written_ = appended_ = received_ = 0;
  in_begin_ = in_end_ = 0;
}

void client_lane::set_write_interest(bool write) {
  epoll_event event{};
  event.events = EPOLLIN | (write ? static_cast<std::uint32_t>(EPOLLOUT) : 0U);
  event.data.u32 = index_;
  CHECK_EQ(::epoll_ctl(epoll_, EPOLL_CTL_MOD, stream_->fd(), &event), 0);
  blocked_ = write;
}

void client_lane::write_frame(const frame_header& h, std::span<const std::byte> body) {
  const auto head = encode(h);
  out_.append(reinterpret_cast<const char*>(head.data()), head.size());
  out_.append(reinterpret_cast<const char*>(body.data()), body.size());
  appended_ += head.size() + body.size();
}

std::uint64_t client_lane::append(const frame_header& h, std::span<const std::byte> body) {
  close_batches();
  const auto start = appended_;
  write_frame(h, body);
  return start;
}

std::uint64_t client_lane::append_or_join(const frame_header& h, const slice& body) {
  auto result = takes_batches_ ? batches_.add(h, body) : batcher::verdict::not_batched;
  if (result == batcher::verdict::close_first) {
    close_batches();
    result = batches_.add(h, body);
  }
  if (result != batcher::verdict::added) return append(h, body.bytes());
  return appended_ + batches_.size_of(h.kind) - 1;
}

void client_lane::close_batches() {
  while (batches_.has_open_batch()) {
    const auto batch = batches_.close_one();
    write_frame(batch.header, batch.body.bytes());
  }
}

tl::expected<void, error> client_lane::flush() {
  close_batches();
  want_read_ = false;
  std::size_t held = 0;
  do {
    const iovec rest{out_.data() + sent_, out_.size() - sent_};
    const auto done = stream_->write({&rest, rest.iov_len > 0 ? 1U : 0U});
    held = done.held;
    switch (done.status) {
      case net::io_status::ok:
        sent_ += done.bytes;
        written_ += done.bytes;
        break;
      case net::io_status::needs_read:
        want_read_ = true;
        return {};
      case net::io_status::would_block:
        held = 1;
        break;
      case net::io_status::end:
      case net::io_status::cut:
      case net::io_status::failed:
      case net::io_status::refused:
        return tl::unexpected(io_error(done));
    }
  } while (held == 0 && sent_ < out_.size());
  if (held > 0) {
    if (!blocked_) set_write_interest(true);
    return {};
  }
  out_.clear();
  sent_ = 0;
  if (blocked_) set_write_interest(false);
  return {};
}

tl::expected<void, error> client_lane::send_hello() {
  pb::Hello hello;
  hello.set_role(pb::Hello::CLIENT);
  hello.set_cluster_id(options_.cluster.value());  // nodes of other clusters refuse
  // The TLS stream sends nothing until the node is verified, so the secret is safe.
  if (tls_) hello.set_token(options_.token);
  const auto bytes = hello.SerializeAsString();
  append({.kind = frame_kind::hello, .length = static_cast<std::uint32_t>(bytes.size())},
         std::as_bytes(std::span(bytes)));
  state_ = lane_state::greeting;
  set_write_interest(false);
  return flush();
}

tl::expected<void, error> client_lane::writable() {
  if (state_ != lane_state::connecting) return flush();
  int problem = 0;
  socklen_t size = sizeof problem;
  ::getsockopt(stream_->fd(), SOL_SOCKET, SO_ERROR, &problem, &size);
  if (problem != 0) return failed(system_text(problem));
  return send_hello();
}

void client_lane::reserve_input() {
  if (in_begin_ > 0) {
    std::memmove(in_.data(), in_.data() + in_begin_, in_end_ - in_begin_);
    in_end_ -= in_begin_;
    in_begin_ = 0;
  }
  std::size_t wanted = in_end_ + read_bytes;
  if (in_end_ >= frame_header_bytes)  // the frame may be larger than one read
    if (const auto h = decode_header({in_.data(), in_end_});
        h && h->length <= options_.max_frame_bytes)
      wanted = std::max(wanted, frame_header_bytes + h->length);
  if (in_.size() < wanted) in_.resize(wanted);
}

tl::expected<void, error> client_lane::readable() {
  reserve_input();
  const iovec region{in_.data() + in_end_, in_.size() - in_end_};
  const auto got = stream_->read({&region, 1});
  switch (got.status) {
    case net::io_status::ok:
      in_end_ += got.bytes;
      received_ += got.bytes;
      break;
    case net::io_status::would_block:
    case net::io_status::needs_read:
      break;
    case net::io_status::end:
      peer_closed_ = true;  // buffered frames are still delivered
      return {};
    case net::io_status::cut:
    case net::io_status::failed:
    case net::io_status::refused:
      return tl::unexpected(io_error(got));
  }
  return want_read_ || (got.held > 0 && !blocked_) ? flush() : tl::expected<void, error>{};
}

tl::expected<void, error> client_lane::accept_hello(std::span<const std::byte> body) {
  pb::Hello hello;
  if (!hello.ParseFromArray(body.data(), static_cast<int>(body.size())))
    return failed("it does not use the Blixard protocol");
  const node_id node{hello.node_id()};
  if (!tls_ || tls_->other->node == node)
    last_hello_ = {node, cluster_id{hello.cluster_id()}, tls_ ? tls_->authority : ""};
  if (hello.error() != 0) {
    auto why = make_error(errc::unavailable, hello.error_message().empty() ? "it refuses clients"
                                                                           : hello.error_message());
    if (hello.error() == static_cast<std::uint32_t>(errc::unauthenticated)) {
      why.code = errc::unauthenticated;
      if (!tls_) why.hint = options_.hint_if_tls;
    } else if (hello.error() == static_cast<std::uint32_t>(errc::permission_denied) && !tls_ &&
               !options_.cluster) {  // the node belongs to another user
      why.code = errc::unauthenticated;
      why.hint =
          "run the command as that user, or with sudo; `blixard init` sets up a cluster for "
          "several users";
    }
    return tl::unexpected(std::move(why));
  }
  if (options_.cluster && cluster_id{hello.cluster_id()} != options_.cluster)
    return failed("it belongs to another cluster");
  peer_ = node;
  if (tls_ && tls_->other->node != peer_)
    return tl::unexpected(make_error(errc::unauthenticated,
                                     "it claims to be node " + to_string(peer_) +
                                         " but has the certificate of " + to_string(*tls_->other)));
  state_ = lane_state::ready;
  takes_batches_ = hello.cluster_level() >= key_batches_level;
  if (options_.on_greeting) options_.on_greeting(last_hello_);
  return {};
}

tl::expected<std::optional<client_lane::received>, error> client_lane::next_of_batch() {
  const auto one = batches_.next_answer();
  if (!one) return failed("its answer to a batch is malformed");
  return received{one->header, std::as_bytes(std::span{one->body})};
}

tl::expected<std::optional<client_lane::received>, error> client_lane::next_frame() {
  if (batches_.is_answering()) return next_of_batch();
  while (in_end_ - in_begin_ >= frame_header_bytes) {
    const std::span<const std::byte> bytes(in_.data() + in_begin_, in_end_ - in_begin_);
    const auto h = decode_header(bytes);
    if (!h) return failed("it does not use the Blixard protocol");
    if (h->length > options_.max_frame_bytes)
      return failed("it sent an oversized frame of " + std::to_string(h->length) + " bytes");
    if (bytes.size() < frame_header_bytes + h->length) break;
    in_begin_ += frame_header_bytes + h->length;
    const auto body = bytes.subspan(frame_header_bytes, h->length);
    if (batches_.begin_answer(*h, {reinterpret_cast<const char*>(body.data()), body.size()}))
      return next_of_batch();
    if (state_ == lane_state::ready) return received{*h, body};
    if (h->kind != frame_kind::hello) return failed("it did not start with a hello message");
    if (auto ok = accept_hello(body); !ok) return tl::unexpected(ok.error());
  }
  if (peer_closed_) return failed("the node closed the connection");
  return std::optional<received>{};
}

}  // namespace blixard::client
