#include "runtime/net/transport/peer_dial.hpp"

#include <linux/tcp.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include <utility>

#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/net/io/address.hpp"
#include "runtime/net/io/socket.hpp"
#include "runtime/net/tls/tls_credentials.hpp"

namespace blixard::net {
namespace {

constexpr std::uint32_t bulk_unacked_timeout_ms = 10'000;

tl::unexpected<error> dial_failure(std::string why) {
  return tl::unexpected(make_error(errc::unavailable, std::move(why)));
}

}  // namespace

tl::expected<std::unique_ptr<byte_stream>, error> peer_dial::connect(
    const std::string& host_and_port, tls_credentials* tls, tls_scratch& scratch) {
  if (host_and_port.empty()) return dial_failure("its address is not known");
  const auto where = address::parse(host_and_port);
  if (!where) return tl::unexpected(where.error());
  auto fd = start_connect(*where);
  if (!fd) return dial_failure(host_and_port + ": " + system_text(fd.error()));
  tune_stream_socket(fd->get(), bulk_unacked_timeout_ms);
  // No urgent message has to overtake these bytes, so a write may fill the kernel's buffer.
  const int no_low_water = -1;
  ::setsockopt(fd->get(), IPPROTO_TCP, TCP_NOTSENT_LOWAT, &no_low_water, sizeof no_low_water);
  if (tls == nullptr) return make_socket_stream(std::move(*fd));
  tls_ = std::make_shared<tls_outcome>();
  const tls_stream_options options{.dials = true, .expected_node = ends_.peer, .plain_answer = {}};
  return std::make_unique<tls_stream>(std::move(*fd), options, tls->context(monotonic_ns()).get(),
                                      scratch, tls_);
}

std::string peer_dial::hello_bytes() const {
  return bytes_of_hello({.role = peer_role::peer,
                         .chan = ends_.chan,
                         .cluster = ends_.cluster,
                         .node = ends_.self,
                         .expected_node = ends_.peer,
                         .level = limits::level});
}

tl::expected<std::size_t, error> peer_dial::verify(std::span<const std::byte> received) const {
  constexpr auto not_blixard = "it does not use the Blixard protocol";
  if (received.size() < frame_header_bytes) return 0;
  const auto header = decode_header(received);
  if (!header || header->kind != frame_kind::hello || header->length > hello_max_bytes)
    return dial_failure(not_blixard);
  if (received.size() < frame_header_bytes + header->length) return 0;
  const auto remote_hello = decode_hello(received.subspan(frame_header_bytes, header->length));
  if (!remote_hello) return dial_failure(not_blixard);
  if (auto rejected = verify_listener(*remote_hello, {ends_.self, ends_.cluster, 0}, ends_.peer,
                                      tls_ ? &*tls_->other : nullptr))
    return tl::unexpected(std::move(rejected->why));
  return frame_header_bytes + header->length;
}

}  // namespace blixard::net
