#include "runtime/vm/guest/port_check.hpp"

#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <charconv>

#include "messages/domain/identity.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/describe/reasons.hpp"
#include "runtime/guard/shared/tap.hpp"
#include "runtime/vm/qemu/qemu.hpp"

namespace blixard::vm {
namespace {

constexpr std::size_t status_line_bytes = 12;  // "HTTP/1.1 200"

/// Binds the socket to the VM's tap device. Otherwise a host without a route to the VM would
/// connect to any machine with that address on its LAN. Before Linux 5.7 only root may do this.
bool bind_to_device(int fd, const std::string& link) {
  const auto size = static_cast<socklen_t>(link.size());
  return link.empty() || ::setsockopt(fd, SOL_SOCKET, SO_BINDTODEVICE, link.data(), size) == 0 ||
         errno == EPERM;
}

}  // namespace

tl::expected<port_route, pb::Why> route_for_check(const pb::Vm& vm, const launch_plan& plan) {
  const auto& check = vm.spec().health();
  const auto port = static_cast<std::uint16_t>(check.port());
  if (!vm.spec().process().argv().empty()) return port_route{INADDR_LOOPBACK, port, {}};
  if (plan.backend != backend_kind::qemu)
    return tl::unexpected(describe::make_reason(pb::Why::NO_GUEST));
  for (const auto& nic : vm.nics()) {
    const auto address = parse_ipv4(nic.address());
    const auto link = tap_name(generated_mac_of(nic));
    if (address && !nic.has_lan() && std::ranges::find(plan.taps, link) != plan.taps.end())
      return port_route{*address, port, link};
  }
  for (const auto& nic : vm.nics())  // the host is not on any VLAN
    if (const auto address = parse_ipv4(nic.address());
        address && nic.has_lan() && nic.lan().vlan() == 0 && !plan.taps.empty())
      return port_route{*address, port, nic.lan().bridge()};
  // QEMU accepts every connection to a forwarded port, so only an HTTP check is meaningful there.
  const bool can_use_forward = plan.taps.empty() && check.kind() == pb::HealthCheck::HTTP;
  for (const auto& text : plan.forwards)
    if (const auto forward = forward_in(text); can_use_forward && forward.guest == port)
      return port_route{INADDR_LOOPBACK, forward.host, {}};
  // Published ports cannot be used, because they open only after the check has passed.
  for (const auto& wanted : vm.spec().ports())
    for (const auto& text : plan.nat_ports)
      if (const auto open = forward_in(text); can_use_forward && text.starts_with("tcp") &&
                                              open.host == wanted.host() && open.guest == port)
        return port_route{INADDR_LOOPBACK, open.host, {}};
  return tl::unexpected(
      describe::make_reason(pb::Why::NO_WAY_TO_PORT, {port, can_use_forward ? 1U : 0U}));
}

std::uint32_t http_status_in(std::string_view head) noexcept {
  constexpr std::size_t digits_at = 9;
  if (head.size() < status_line_bytes || !head.starts_with("HTTP/1.") || head[digits_at - 1] != ' ')
    return 0;
  std::uint32_t status = 0;
  const auto* end = head.data() + status_line_bytes;
  return std::from_chars(head.data() + digits_at, end, status).ptr == end ? status : 0;
}

tl::expected<port_check, error> port_check::begin(const pb::HealthCheck& check,
                                                  const port_route& route,
                                                  const std::string& space) {
  port_check out;
  out.port_ = check.port();
  const auto entered = run_in_namespace(route.link.empty() ? std::string{} : space, [&out] {
    out.fd_ = unique_fd{::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0)};
  });
  if (!entered) return tl::unexpected(entered.error());
  if (!out.fd_ || !bind_to_device(out.fd(), route.link))
    return tl::unexpected(system_error("cannot create a socket"));
  sockaddr_in to{};
  to.sin_family = AF_INET;
  to.sin_port = htons(route.port);
  to.sin_addr.s_addr = htonl(route.address);
  if (::connect(out.fd(), reinterpret_cast<const sockaddr*>(&to), sizeof to) != 0) {
    if (errno == ECONNREFUSED)
      out.failed_ = errno;
    else if (errno != EINPROGRESS)
      return tl::unexpected(system_error("cannot connect"));
  }
  if (check.kind() == pb::HealthCheck::HTTP)
    out.request_ = "GET " + check.path() + " HTTP/1.1\r\nHost: " + to_text(route.address) + ":" +
                   std::to_string(route.port) +
                   "\r\nUser-Agent: blixard-health\r\nAccept: */*\r\nConnection: close\r\n\r\n";
  return out;
}

std::optional<pb::Why> port_check::result(std::uint64_t waited_ms) {
  pollfd state{fd(), POLLOUT, 0};
  if (!connected_ && failed_ == 0 && ::poll(&state, 1, 0) > 0) {
    socklen_t size = sizeof failed_;
    ::getsockopt(fd(), SOL_SOCKET, SO_ERROR, &failed_, &size);
    connected_ = failed_ == 0;
    // The request always fits into the send buffer of a new connection.
    if (connected_) ::send(fd(), request_.data(), request_.size(), MSG_NOSIGNAL);
  }
  if (connected_ && request_.empty()) return pb::Why{};
  const bool is_over = failed_ != 0 || (connected_ && read_answer());
  if (!is_over && waited_ms == 0) return std::nullopt;
  if (!head_.empty()) {
    const auto status = http_status_in(head_);
    if (status >= 200 && status < 400) return pb::Why{};
    return describe::make_reason(pb::Why::HTTP_STATUS, {port_, status});
  }
  if (is_over && (connected_ || failed_ == ECONNREFUSED || failed_ == ECONNRESET))
    return describe::make_reason(pb::Why::PORT_REFUSES, {port_});
  return describe::make_reason(pb::Why::PORT_SILENT, {port_, waited_ms});
}

bool port_check::read_answer() {
  std::array<char, 4096> block{};
  while (read_bytes_ < read_max_bytes) {
    const ssize_t n = ::recv(fd(), block.data(), block.size(), 0);
    if (n <= 0) return n == 0 || errno != EAGAIN;
    const auto bytes = static_cast<std::size_t>(n);
    head_.append(block.data(), std::min(bytes, status_line_bytes - head_.size()));
    read_bytes_ += bytes;
  }
  return true;
}

}  // namespace blixard::vm
