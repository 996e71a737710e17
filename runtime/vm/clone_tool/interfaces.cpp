#include "runtime/vm/clone_tool/interfaces.hpp"

#include <linux/netlink.h>
#include <linux/rtnetlink.h>

#include <cstddef>
#include <cstdint>
#include <span>

namespace blixard::clone_tool {
namespace {

constexpr std::uint8_t family4 = 2;
constexpr std::uint8_t family6 = 10;
constexpr std::uint16_t create = NLM_F_CREATE | NLM_F_APPEND;

template <class value_type>
std::string_view bytes_of(const value_type& it) {
  return {reinterpret_cast<const char*>(&it), sizeof it};
}

template <class value_type>
bool is_known(const value_type& it) {
  return bytes_of(it) != bytes_of(value_type{});
}

/// A netlink message consists of a header, a fixed `head` that depends on the type, and attributes.
template <class head>
head& head_of(nlmsghdr& m) {
  return *reinterpret_cast<head*>(&m + 1);
}

template <class head>
std::span<char> attribute(nlmsghdr& m, int type) {
  char* const begin = reinterpret_cast<char*>(&m);
  for (std::size_t at = NLMSG_SPACE(sizeof(head)); at + sizeof(rtattr) <= m.nlmsg_len;) {
    const auto* one = reinterpret_cast<const rtattr*>(begin + at);
    if (one->rta_len < sizeof(rtattr)) break;
    if (one->rta_type == type) return {begin + at + sizeof(rtattr), one->rta_len - sizeof(rtattr)};
    at += RTA_ALIGN(one->rta_len);
  }
  return {};
}

template <class value_type>
bool holds(std::span<char> value, const value_type& it) {
  return std::string_view{value.data(), value.size()} == bytes_of(it);
}

template <class head>
struct request {
  nlmsghdr header{.nlmsg_len = NLMSG_SPACE(sizeof(head))};
  head fixed{};
  std::array<char, 64> attributes{};

  template <class value_type>
  void add(std::uint16_t type, const value_type& value) {
    const rtattr one{RTA_LENGTH(sizeof value), type};
    char* const at = reinterpret_cast<char*>(this) + header.nlmsg_len;
    __builtin_memcpy(at, &one, sizeof one);
    __builtin_memcpy(at + sizeof one, &value, sizeof value);
    header.nlmsg_len += RTA_SPACE(sizeof value);
  }
};

/// The messages of a netlink dump.
struct listing {
  alignas(nlmsghdr) std::array<char, std::size_t{1024} * 1024> bytes;
  long size;

  template <class visitor>
  void each(visitor visit) {
    for (long at = 0; at < size;) {
      auto& m = *reinterpret_cast<nlmsghdr*>(bytes.data() + at);
      at += NLMSG_ALIGN(m.nlmsg_len);
      if (m.nlmsg_type >= NLMSG_MIN_TYPE) visit(m);
    }
  }
};
// These are too large for the stack. Pages that are never touched use no memory.
listing listed;
listing routes;

class netlink {
 public:
  /// Sends a request and waits for the acknowledgement. Returns 0 or a negated errno.
  long execute(nlmsghdr& m, std::uint16_t type, std::uint16_t flags = 0) const {
    if (const long sent = send(m, type, flags | NLM_F_ACK); sent < 0) return sent;
    request<nlmsgerr> answer;
    const long got = call(__NR_read, socket_.fd(), &answer, sizeof answer);
    return got < 0 ? got : answer.fixed.error;
  }

  long list(std::uint16_t type, std::uint8_t family, listing& into) const {
    constexpr long read_max_bytes = 32768;
    // Every head type starts with the family.
    request<ifinfomsg> all{.fixed = {.ifi_family = family}};
    into.size = 0;
    if (const long sent = send(all.header, type, NLM_F_DUMP); sent < 0) return sent;
    for (long at = 0; into.size + read_max_bytes <= static_cast<long>(into.bytes.size());) {
      const long got = call(__NR_read, socket_.fd(), &into.bytes[into.size], read_max_bytes);
      if (got < 0) return got;
      for (into.size += got; at < into.size;) {
        auto& m = *reinterpret_cast<nlmsghdr*>(&into.bytes[at]);
        if (m.nlmsg_type < NLMSG_MIN_TYPE) return head_of<int>(m);  // end of the dump, or an error
        at += NLMSG_ALIGN(m.nlmsg_len);
      }
    }
    return -ENOMEM;
  }

 private:
  long send(nlmsghdr& m, std::uint16_t type, int flags) const {
    m.nlmsg_type = type;
    m.nlmsg_flags = static_cast<std::uint16_t>(flags | NLM_F_REQUEST);
    return socket_.write({reinterpret_cast<const char*>(&m), m.nlmsg_len});
  }

  static constexpr int family_netlink = 16;
  static constexpr int raw = 3;
  file socket_{call(__NR_socket, family_netlink, raw | O_CLOEXEC, NETLINK_ROUTE)};
};

template <class address>
long add_address(const netlink& kernel, int index, const address& it, std::uint8_t prefix) {
  request<ifaddrmsg> r{.fixed = {.ifa_family = sizeof it == 4 ? family4 : family6,
                                 .ifa_prefixlen = prefix,
                                 .ifa_flags = sizeof it == 4 ? 0 : IFA_F_NODAD,
                                 .ifa_index = static_cast<std::uint32_t>(index)}};
  r.add(IFA_LOCAL, it);
  return kernel.execute(r.header, RTM_NEWADDR, create);
}

/// Derives the link-local address from a MAC address (RFC 4291, appendix A).
std::array<std::uint8_t, 16> link_local(const mac_address& m) {
  const auto first = static_cast<std::uint8_t>(m[0] ^ 2U);
  return {0xfe, 0x80, 0, 0, 0, 0, 0, 0, first, m[1], m[2], 0xff, 0xfe, m[3], m[4], m[5]};
}

/// Describes the removed addresses. A prefix length is 0 if the interface lacked that address of
/// the source.
struct removed {
  long result = 0;
  std::uint8_t prefix = 0;
  std::uint8_t prefix6 = 0;
  bool link_local = false;
};

removed remove_addresses(const netlink& kernel, int index, const link& from) {
  removed out{.result = kernel.list(RTM_GETADDR, 0, listed)};
  listed.each([&](nlmsghdr& m) {
    const auto& head = head_of<ifaddrmsg>(m);
    if (out.result < 0 || static_cast<int>(head.ifa_index) != index) return;
    const auto address = attribute<ifaddrmsg>(m, IFA_ADDRESS);
    if (holds(address, from.address)) out.prefix = head.ifa_prefixlen;
    if (holds(address, from.address6)) out.prefix6 = head.ifa_prefixlen;
    if (head.ifa_family == family6 && head.ifa_scope == RT_SCOPE_LINK) out.link_local = true;
    const long result = kernel.execute(m, RTM_DELADDR);
    // EADDRNOTAVAIL means that the address was removed along with another one.
    if (result != -EADDRNOTAVAIL) out.result = result;
  });
  return out;
}

/// Restores the IPv4 routes, which the kernel deleted along with the address. Errors are ignored: a
/// route that the kernel rejects depended on some other address.
void restore_routes(const netlink& kernel, int index, const link& to) {
  for (const bool by_gateway : {false, true}) {  // the route to a gateway must be added first
    routes.each([&](nlmsghdr& m) {
      auto& head = head_of<rtmsg>(m);
      if (!holds(attribute<rtmsg>(m, RTA_OIF), index) || head.rtm_protocol == RTPROT_KERNEL ||
          attribute<rtmsg>(m, RTA_GATEWAY).empty() == by_gateway)
        return;
      if (const auto source = attribute<rtmsg>(m, RTA_PREFSRC); !source.empty())
        __builtin_memcpy(source.data(), &to.address, sizeof to.address);
      head.rtm_flags &= RTNH_F_ONLINK;
      kernel.execute(m, RTM_NEWROUTE, create);
    });
  }
}

}  // namespace

guest_link find_link(const mac_address& mac) {
  guest_link found;
  netlink{}.list(RTM_GETLINK, 0, listed);
  listed.each([&](nlmsghdr& m) {
    const int index = head_of<ifinfomsg>(m).ifi_index;
    const auto name = attribute<ifinfomsg>(m, IFLA_IFNAME);
    if (holds(attribute<ifinfomsg>(m, IFLA_ADDRESS), mac) && !name.empty() &&
        (found.index == 0 || index < found.index))
      found = {index, text{name.data()}};
  });
  return found;
}

link_change change_link(int index, const link& from, const link& to) {
  const netlink kernel;
  if (const long result = kernel.list(RTM_GETROUTE, family4, routes); result < 0)
    return {failure_if_error(result, "list its routes")};
  const auto had = remove_addresses(kernel, index, from);
  if (had.result < 0) return {failure_if_error(had.result, "remove the source VM's addresses")};
  request<ifinfomsg> set_mac{.fixed = {.ifi_index = index}};
  set_mac.add(IFLA_ADDRESS, to.mac);
  long result = kernel.execute(set_mac.header, RTM_SETLINK);
  if (result < 0) return {failure_if_error(result, "set its MAC address")};

  const bool same_network = bytes_of(from.network) == bytes_of(to.network) && is_known(to.address);
  const bool has_address = same_network && had.prefix != 0;
  if (has_address) result = add_address(kernel, index, to.address, had.prefix);
  if (has_address) restore_routes(kernel, index, to);
  if (result >= 0 && had.link_local) result = add_address(kernel, index, link_local(to.mac), 64);
  if (result >= 0 && has_address && had.prefix6 != 0 && is_known(to.address6))
    result = add_address(kernel, index, to.address6, had.prefix6);
  return {failure_if_error(result, "set its address"), has_address};
}

text text_of(const mac_address& mac) {
  constexpr std::string_view digits = "0123456789abcdef";
  text out;
  for (const auto byte : mac) {
    if (!out.empty()) out.add(":");
    out.add(std::string_view{&digits[byte >> 4U], 1});
    out.add(std::string_view{&digits[byte & 15U], 1});
  }
  return out;
}

}  // namespace blixard::clone_tool
