#include "runtime/disks/io/link.hpp"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>

#include <chrono>
#include <utility>

#include "messages/check.hpp"
#include "messages/frame.hpp"
#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/io/stamp.hpp"
#include "runtime/net/io/address.hpp"
#include "runtime/net/io/socket.hpp"
#include "runtime/net/tls/tls_credentials.hpp"
#include "runtime/net/transport/handshake.hpp"

namespace blixard::disks {
namespace {

constexpr std::uint32_t unacked_timeout_ms = 10'000;

tl::unexpected<error> unavailable(std::string why) {
  return tl::unexpected(make_error(errc::unavailable, std::move(why)));
}

/// Bytes on their way hurry nobody here: a large write may fill the kernel's buffer at once.
void tune(int fd) {
  net::tune_stream_socket(fd, unacked_timeout_ms);
  const int no_low_water = -1;
  ::setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &no_low_water, sizeof no_low_water);
}

}  // namespace

int link::fd() const noexcept { return stream_ ? stream_->fd() : -1; }

short link::events() const noexcept {
  if (state_ == state::connecting) return POLLOUT;
  return stream_ ? stream_->events() : short{0};
}

tl::expected<void, error> link::dial(node_id to, const std::string& where,
                                     std::uint64_t generation) {
  close();
  if (where.empty()) return unavailable("its address is not known");
  const auto address = net::address::parse(where);
  if (!address) return tl::unexpected(address.error());
  auto fd = net::start_connect(*address);
  if (!fd) return unavailable(where + ": " + system_text(fd.error()));
  tune(fd->get());
  std::unique_ptr<net::byte_stream> stream;
  if (who_.tls) {
    tls_ = std::make_shared<net::tls_outcome>();
    const net::tls_stream_options options{.dials = true, .meant = to, .plain_answer = {}};
    stream = std::make_unique<net::tls_stream>(
        std::move(*fd), options, who_.tls->context(monotonic_ns()).get(), scratch_, tls_);
  } else {
    stream = net::make_socket_stream(std::move(*fd));
  }
  stream_ = std::make_unique<message_stream>(std::move(stream), tls_);
  to_ = to;
  generation_ = generation;
  state_ = state::connecting;
  return {};
}

void link::close() noexcept {
  stream_.reset();
  tls_.reset();
  state_ = state::closed;
  opened_ = 0;
  told_.reset();
  heard_ = false;
}

tl::expected<void, error> link::turn() {
  CHECK(state_ != state::closed);
  if (state_ == state::connecting) {
    if (const int code = net::connect_result(stream_->fd()); code != 0)
      return unavailable(system_text(code));
    greet();
    return stream_->flush();
  }
  const auto came = stream_->read();
  if (!came) return tl::unexpected(came.error());
  heard_ = heard_ || *came;
  if (state_ == state::greeting)
    if (auto ok = hear_hello(); !ok) return ok;
  if (state_ == state::opening)
    if (auto ok = hear_opened(); !ok) return ok;
  return stream_->flush();
}

void link::greet() {
  net::hello h;
  h.role = net::peer_role::peer;
  h.chan = net::channel::disk;
  h.cluster = who_.cluster;
  h.node = who_.self;
  h.expected_node = to_;
  h.level = limits::level;
  stream_->send_bytes(slice::copy_of(net::bytes_of_hello(h)));
  state_ = state::greeting;
}

tl::expected<void, error> link::hear_hello() {
  const auto bytes = stream_->unread();
  if (bytes.size() < frame_header_bytes) return {};
  const auto header = decode_header(bytes);
  if (!header || header->kind != frame_kind::hello || header->length > net::hello_max_bytes)
    return unavailable("it does not speak Blixard's protocol");
  if (bytes.size() < frame_header_bytes + header->length) return {};
  const auto theirs = net::decode_hello(bytes.subspan(frame_header_bytes, header->length));
  if (!theirs) return unavailable("it does not speak Blixard's protocol");
  if (auto wrong = net::judge_listener(*theirs, {who_.self, who_.cluster, 0}, to_))
    return tl::unexpected(std::move(*wrong));
  if (auto wrong = tls_ ? net::judge_certificate(*theirs, *tls_->other) : std::nullopt)
    return tl::unexpected(std::move(*wrong));
  stream_->skip(frame_header_bytes + header->length);
  open_disks();
  return {};
}

void link::open_disks() {
  for (std::size_t i = 0; i < who_.disks.size(); ++i) {
    const auto& disk = who_.disks[i];
    const message m{.what = verb::open,
                    .disk = static_cast<std::uint8_t>(i),
                    .offset = generation_,
                    .length = disk.bytes};
    stream_->send(m, slice::copy_of(disk.id + who_.owner));
  }
  state_ = state::opening;
}

tl::expected<void, error> link::hear_opened() {
  while (state_ == state::opening) {
    const auto next = stream_->next();
    if (!next) return tl::unexpected(next.error());
    if (!*next) return {};
    const auto& [head, body] = **next;
    if (head.result != errc::ok)
      return tl::unexpected(make_error(
          head.result, std::string{reinterpret_cast<const char*>(body.data()), body.size()}));
    if (head.what != verb::open) continue;
    if (!who_.disks[opened_].unstamped) {
      const auto says = stamp_of(head.offset, head.length);
      told_ = told_ ? common(*told_, says) : says;
    }
    if (++opened_ == who_.disks.size()) state_ = state::ready;
  }
  return {};
}

tl::expected<std::optional<message_stream::received>, error> link::next() {
  if (state_ != state::ready) return std::nullopt;
  return stream_->next();
}

}  // namespace blixard::disks
