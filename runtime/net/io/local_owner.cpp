// See local_owner.hpp.
#include "runtime/net/io/local_owner.hpp"

#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <cstdint>
#include <cstring>
#include <fstream>
#include <string>
#include <tl/expected.hpp>
#include <utility>

#include "messages/unique_fd.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/net/io/address.hpp"
#include "runtime/net/io/socket.hpp"

namespace blixard::net {
namespace {

struct socket_ends {
  address own;
  address other;  // invalid for a listener
};

/// Returns the kernel's record of a TCP socket in this network namespace, or errno. If no connected
/// socket has these ends, the kernel returns the listener on `own`.
tl::expected<inet_diag_msg, int> look_up(const socket_ends& ends) {
  struct {
    nlmsghdr head;
    inet_diag_req_v2 body;
  } request{};
  request.head.nlmsg_len = sizeof request;
  request.head.nlmsg_type = SOCK_DIAG_BY_FAMILY;
  request.head.nlmsg_flags = NLM_F_REQUEST;
  request.body.sdiag_family = ends.own.kind() == address::family::v6 ? AF_INET6 : AF_INET;
  request.body.sdiag_protocol = IPPROTO_TCP;
  auto& id = request.body.id;
  id.idiag_sport = htons(ends.own.port());
  id.idiag_dport = htons(ends.other.port());
  std::memcpy(id.idiag_src, ends.own.bytes().data(), ends.own.bytes().size());
  if (ends.other.valid())
    std::memcpy(id.idiag_dst, ends.other.bytes().data(), ends.other.bytes().size());
  id.idiag_cookie[0] = id.idiag_cookie[1] = INET_DIAG_NOCOOKIE;
  struct {
    nlmsghdr head;
    union {
      inet_diag_msg found;
      nlmsgerr failure;
    };
  } response{};  // recv() discards the attributes that follow
  const unique_fd kernel{::socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG)};
  if (!kernel || ::send(kernel.get(), &request, sizeof request, 0) < 0 ||
      ::recv(kernel.get(), &response, sizeof response, MSG_DONTWAIT) < 0)
    return tl::unexpected(errno);
  if (response.head.nlmsg_type == NLMSG_ERROR) return tl::unexpected(-response.failure.error);
  return response.found;
}

/// In a user namespace, all users without a mapping appear under one uid, usually 65534.
bool has_uid_of_unmapped_users() {
  uid_t overflow = 65'534;
  std::ifstream{"/proc/sys/kernel/overflowuid"} >> overflow;
  std::uint64_t inside = 0;
  std::uint64_t outside = 0;
  std::uint64_t count = 0;
  std::ifstream{"/proc/self/uid_map"} >> inside >> outside >> count;
  return ::geteuid() == overflow && count != UINT32_MAX;
}

}  // namespace

std::optional<error> check_local_owner(int fd) {
  const auto refusal = [](const std::string& cause) {
    return make_error(errc::permission_denied,
                      "without TLS, a node serves only its own user (uid " +
                          std::to_string(::geteuid()) + ") and root, but " + cause,
                      "`blixard init` sets up a cluster for several users");
  };
  const auto found = look_up({.own = remote_endpoint(fd), .other = local_endpoint(fd)});
  if (!found)
    return refusal("the user of this connection is unknown: " + system_text(found.error()));
  // A socket that its process has closed has no inode, and may report uid 0. What it has sent can
  // still be read. If it is gone, the kernel may return a listener, which has no remote port.
  if (found->idiag_inode == 0 || found->id.idiag_dport == 0)
    return refusal("this connection was closed before its user was known");
  if (found->idiag_uid == ::geteuid() || found->idiag_uid == 0) return std::nullopt;
  return refusal("this connection belongs to uid " + std::to_string(found->idiag_uid));
}

std::optional<error> check_owners_are_known(int listener) {
  const auto found = look_up({.own = local_endpoint(listener), .other = {}});
  if (found && !has_uid_of_unmapped_users()) return std::nullopt;
  return make_error(
      errc::unavailable,
      "without TLS, a node must know which user connects to it, but " +
          (found ? "in this user namespace all other users have its uid"
                 : "the kernel's socket diagnostics failed: " + system_text(found.error())),
      "`blixard init` sets up a cluster with TLS");
}

}  // namespace blixard::net
