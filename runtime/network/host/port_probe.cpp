#include "runtime/network/host/port_probe.hpp"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>

#include <cerrno>

#include "messages/unique_fd.hpp"

namespace blixard::network {
namespace {

constexpr int probe_timeout_ms = 1000;

port_answer answer_of(int failed) {
  if (failed == 0) return port_answer::open;
  if (failed == ECONNREFUSED) return port_answer::refused;
  return failed == ETIMEDOUT ? port_answer::silent : port_answer::nowhere;
}

}  // namespace

port_answer probe_port(ipv4 address, std::uint16_t port) {
  const unique_fd fd{::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0)};
  sockaddr_in to{};
  to.sin_family = AF_INET;
  to.sin_port = htons(port);
  to.sin_addr.s_addr = htonl(address);
  if (::connect(fd.get(), reinterpret_cast<const sockaddr*>(&to), sizeof to) == 0)
    return port_answer::open;
  if (errno != EINPROGRESS) return answer_of(errno);
  pollfd p{fd.get(), POLLOUT, 0};
  if (::poll(&p, 1, probe_timeout_ms) <= 0) return port_answer::silent;
  int failed = 0;
  socklen_t size = sizeof failed;
  ::getsockopt(fd.get(), SOL_SOCKET, SO_ERROR, &failed, &size);
  return answer_of(failed);
}

std::string_view meaning_of(port_answer a) noexcept {
  switch (a) {
    case port_answer::open:
      return "the port is open";
    case port_answer::refused:
      return "connection refused: no program in the VM listens on that address and port";
    case port_answer::silent:
      return "no reply: a firewall in the guest drops the connection, or the guest has not booted";
    case port_answer::nowhere:
      return "its node has no route to the VM";
  }
  return {};
}

}  // namespace blixard::network
