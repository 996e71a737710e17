#include "runtime/net/io/socket.hpp"

#include <linux/tcp.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "runtime/base/os/system.hpp"

namespace blixard::net {
namespace {

constexpr int backlog = 1024;
constexpr int unsent_low_water_bytes = 256 * 1024;
constexpr int small_segment_bytes = 900;
constexpr int keepalive_idle_s = 15;
constexpr int keepalive_interval_s = 5;
constexpr int keepalive_probes = 3;

struct raw_address {
  sockaddr_storage storage{};
  socklen_t size = 0;
  [[nodiscard]] const sockaddr* get() const noexcept {
    return reinterpret_cast<const sockaddr*>(&storage);
  }
  [[nodiscard]] sockaddr* get() noexcept { return reinterpret_cast<sockaddr*>(&storage); }
};

raw_address to_raw(const address& e) noexcept {
  raw_address out;
  if (e.kind() == address::family::v6) {
    sockaddr_in6 a{};
    a.sin6_family = AF_INET6;
    a.sin6_port = htons(e.port());
    std::memcpy(&a.sin6_addr, e.bytes().data(), 16);
    std::memcpy(&out.storage, &a, sizeof a);
    out.size = sizeof a;
  } else {
    sockaddr_in a{};
    a.sin_family = AF_INET;
    a.sin_port = htons(e.port());
    std::memcpy(&a.sin_addr, e.bytes().data(), 4);
    std::memcpy(&out.storage, &a, sizeof a);
    out.size = sizeof a;
  }
  return out;
}

address from_raw(const raw_address& r) noexcept {
  if (r.storage.ss_family == AF_INET6) {
    sockaddr_in6 a{};
    std::memcpy(&a, &r.storage, sizeof a);
    return address::from_bytes(address::family::v6, a.sin6_addr.s6_addr, ntohs(a.sin6_port));
  }
  if (r.storage.ss_family == AF_INET) {
    sockaddr_in a{};
    std::memcpy(&a, &r.storage, sizeof a);
    std::uint8_t bytes[4];
    std::memcpy(bytes, &a.sin_addr, sizeof bytes);
    return address::from_bytes(address::family::v4, bytes, ntohs(a.sin_port));
  }
  return {};
}

unique_fd stream_socket(const address& e) noexcept {
  const int domain = e.kind() == address::family::v6 ? AF_INET6 : AF_INET;
  return unique_fd{::socket(domain, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0)};
}

void set_option(int fd, int level, int name, int value) noexcept {
  // Errors are ignored: these options only tune performance.
  ::setsockopt(fd, level, name, &value, sizeof value);
}

tl::unexpected<error> cannot_listen(const address& where, int code) {
  const auto what = "cannot listen on " + where.to_string() + ": ";
  if (code == EADDRNOTAVAIL)
    return tl::unexpected(make_error(errc::not_found, what + "this host does not have that address",
                                     "`ip address` lists the host's addresses"));
  return tl::unexpected(make_error(
      errc::unavailable, what + system_text(code),
      code == EADDRINUSE
          ? "another process is using this port; choose a different port, or 0 for any free port"
          : ""));
}

}  // namespace

tl::expected<unique_fd, error> listen_on(const address& where, bool may_be_absent) {
  auto fd = stream_socket(where);
  if (!fd) return cannot_listen(where, errno);
  set_option(fd.get(), SOL_SOCKET, SO_REUSEADDR, 1);
  if (may_be_absent) set_option(fd.get(), IPPROTO_IP, IP_FREEBIND, 1);
  const auto raw = to_raw(where);
  if (::bind(fd.get(), raw.get(), raw.size) != 0) return cannot_listen(where, errno);
  if (::listen(fd.get(), backlog) != 0) return cannot_listen(where, errno);
  return fd;
}

tl::expected<unique_fd, int> start_connect(const address& to, bool has_small_packets) {
  auto fd = stream_socket(to);
  if (!fd) return tl::unexpected(errno);
  if (has_small_packets) set_option(fd.get(), IPPROTO_TCP, TCP_MAXSEG, small_segment_bytes);
  const auto raw = to_raw(to);
  if (::connect(fd.get(), raw.get(), raw.size) != 0 && errno != EINPROGRESS)
    return tl::unexpected(errno);
  return fd;
}

int connect_result(int fd) noexcept {
  int code = 0;
  socklen_t size = sizeof code;
  if (::getsockopt(fd, SOL_SOCKET, SO_ERROR, &code, &size) != 0) return errno;
  return code;
}

tl::expected<accepted, int> accept_one(int listener) {
  raw_address raw;
  raw.size = sizeof raw.storage;
  unique_fd fd{::accept4(listener, raw.get(), &raw.size, SOCK_NONBLOCK | SOCK_CLOEXEC)};
  if (!fd) return tl::unexpected(errno);
  return accepted{std::move(fd), from_raw(raw)};
}

address remote_endpoint(int fd) noexcept {
  raw_address raw;
  raw.size = sizeof raw.storage;
  if (::getpeername(fd, raw.get(), &raw.size) != 0) return {};
  return from_raw(raw);
}

address local_endpoint(int fd) noexcept {
  raw_address raw;
  raw.size = sizeof raw.storage;
  if (::getsockname(fd, raw.get(), &raw.size) != 0) return {};
  return from_raw(raw);
}

tcp_counts counts_of(int fd) noexcept {
  tcp_info i{};
  socklen_t size = sizeof i;
  (void)::getsockopt(fd, IPPROTO_TCP, TCP_INFO, &i, &size);
  return {.sent = i.tcpi_data_segs_out,
          .lost = i.tcpi_total_retrans - std::min(i.tcpi_total_retrans, i.tcpi_dsack_dups),
          .unacknowledged = i.tcpi_unacked,
          .packet_bytes = std::min(i.tcpi_pmtu, i.tcpi_pmtu - i.tcpi_advmss + i.tcpi_snd_mss)};
}

void tune_stream_socket(int fd, std::uint32_t unacked_timeout_ms) noexcept {
  set_option(fd, IPPROTO_TCP, TCP_NODELAY, 1);
  set_option(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, unsent_low_water_bytes);
  set_option(fd, IPPROTO_TCP, TCP_THIN_LINEAR_TIMEOUTS, 1);  // resends small frames without backoff
  set_option(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
  set_option(fd, IPPROTO_TCP, TCP_KEEPIDLE, keepalive_idle_s);
  set_option(fd, IPPROTO_TCP, TCP_KEEPINTVL, keepalive_interval_s);
  set_option(fd, IPPROTO_TCP, TCP_KEEPCNT, keepalive_probes);
  set_unacked_timeout(fd, unacked_timeout_ms);
}

void set_unacked_timeout(int fd, std::uint32_t ms) noexcept {
  set_option(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, static_cast<int>(ms));
}

}  // namespace blixard::net
