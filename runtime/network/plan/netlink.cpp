#include "runtime/network/plan/netlink.hpp"

#include <linux/netlink.h>
#include <sys/socket.h>
#include <sys/time.h>

#include <algorithm>
#include <cerrno>

namespace blixard::network {
namespace {

constexpr std::size_t buffer_bytes = std::size_t{256}
                                     << 10U;   // dumps arrive in parts of up to 32 KiB
constexpr int receive_buffer_bytes = 4 << 20;  // size of the socket's receive buffer
constexpr int timeout_seconds = 10;

constexpr std::size_t aligned(std::size_t size) { return (size + 3) & ~std::size_t{3}; }

struct raw_message {
  nlmsghdr head{};
  std::string_view body;
};

/// Removes the first message from `from`. Returns a zeroed header if there is none or it is
/// malformed.
raw_message take_message(std::string_view& from) {
  raw_message out{.head = read_as<nlmsghdr>(from), .body = {}};
  if (out.head.nlmsg_len < sizeof out.head || out.head.nlmsg_len > from.size()) {
    from = {};
    return {};
  }
  out.body = from.substr(sizeof out.head, out.head.nlmsg_len - sizeof out.head);
  from.remove_prefix(std::min(from.size(), aligned(out.head.nlmsg_len)));
  return out;
}

kernel_message decode_message(const raw_message& m) {
  return {.type = m.head.nlmsg_type, .sender = m.head.nlmsg_pid, .body = m.body};
}

}  // namespace

std::string_view attributes::find(unsigned type) const noexcept {
  auto rest = all_;
  while (rest.size() >= sizeof(nlattr)) {
    const auto head = read_as<nlattr>(rest);
    if (head.nla_len < sizeof head || head.nla_len > rest.size()) return {};
    if ((head.nla_type & NLA_TYPE_MASK) == type)
      return rest.substr(sizeof head, head.nla_len - sizeof head);
    rest.remove_prefix(std::min(rest.size(), aligned(head.nla_len)));
  }
  return {};
}

std::string attributes::text(unsigned type) const {
  const auto found = find(type);
  return std::string{found.substr(0, found.find('\0'))};
}

std::string attribute(std::uint16_t type, std::string_view value) {
  const nlattr head{.nla_len = static_cast<std::uint16_t>(sizeof(nlattr) + value.size()),
                    .nla_type = type};
  std::string out{raw_bytes(head)};
  out += value;
  out.resize(aligned(out.size()));
  return out;
}

netlink::netlink(int protocol)
    : fd_(::socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, protocol)), buffer_(buffer_bytes) {
  sockaddr_nl self{};
  self.nl_family = AF_NETLINK;
  if (::bind(fd_.get(), reinterpret_cast<const sockaddr*>(&self), sizeof self) != 0) fd_.reset();
  const timeval timeout{timeout_seconds, 0};
  ::setsockopt(fd_.get(), SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
  ::setsockopt(fd_.get(), SOL_SOCKET, SO_RCVBUFFORCE, &receive_buffer_bytes,
               sizeof receive_buffer_bytes);
  const int one = 1;
  ::setsockopt(fd_.get(), SOL_NETLINK, NETLINK_GET_STRICT_CHK, &one, sizeof one);
}

bool netlink::join(unsigned group) const {
  return ::setsockopt(fd_.get(), SOL_NETLINK, NETLINK_ADD_MEMBERSHIP, &group, sizeof group) == 0;
}

bool netlink::send(std::uint16_t type, std::uint16_t flags, std::string_view request) {
  const nlmsghdr head{.nlmsg_len = static_cast<std::uint32_t>(sizeof(nlmsghdr) + request.size()),
                      .nlmsg_type = type,
                      .nlmsg_flags = static_cast<std::uint16_t>(NLM_F_REQUEST | flags),
                      .nlmsg_seq = ++sequence_,
                      .nlmsg_pid = 0};
  std::string packet{raw_bytes(head)};
  packet += request;
  return ::send(fd_.get(), packet.data(), packet.size(), 0) == static_cast<ssize_t>(packet.size());
}

/// Returns an empty view if nothing was received.
std::string_view netlink::receive(int flags) {
  const auto n = ::recv(fd_.get(), buffer_.data(), buffer_.size(), flags);
  return n <= 0 ? std::string_view{}
                : std::string_view{buffer_.data(), static_cast<std::size_t>(n)};
}

bool netlink::list(std::uint16_t type, std::string_view request, const listener& each) {
  if (!send(type, NLM_F_DUMP, request)) return false;
  bool is_complete = true;
  for (;;) {
    auto part = receive(0);
    if (part.empty()) return false;
    while (!part.empty()) {
      const auto m = take_message(part);
      if (m.head.nlmsg_seq != sequence_) continue;  // belongs to an abandoned dump
      if ((m.head.nlmsg_flags & NLM_F_DUMP_INTR) != 0) is_complete = false;
      if (m.head.nlmsg_type == NLMSG_ERROR) return false;
      if (m.head.nlmsg_type == NLMSG_DONE) return is_complete && read_as<int>(m.body) >= 0;
      each(decode_message(m));
    }
  }
}

int netlink::command(std::uint16_t type, std::string_view request, std::uint16_t flags) {
  if (!send(type, static_cast<std::uint16_t>(NLM_F_ACK | flags), request)) return errno;
  for (;;) {
    auto part = receive(0);
    if (part.empty()) return errno;
    while (!part.empty()) {
      const auto m = take_message(part);
      if (m.head.nlmsg_seq == sequence_ && m.head.nlmsg_type == NLMSG_ERROR)
        return -read_as<int>(m.body);
    }
  }
}

bool netlink::read_notifications(const listener& each) {
  bool has_all = true;
  for (;;) {
    errno = 0;
    auto part = receive(MSG_DONTWAIT);
    // The buffer overflowed and the kernel dropped messages. The remaining ones are still readable.
    if (part.empty() && errno == ENOBUFS) {
      has_all = false;
      continue;
    }
    if (part.empty()) return has_all;
    while (!part.empty())
      if (const auto m = take_message(part); m.head.nlmsg_len != 0) each(decode_message(m));
  }
}

}  // namespace blixard::network
