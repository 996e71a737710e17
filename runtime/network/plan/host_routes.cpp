#include "runtime/network/plan/host_routes.hpp"

#include <arpa/inet.h>
#include <linux/rtnetlink.h>
#include <net/if.h>

#include <algorithm>
#include <array>

#include "runtime/base/text/ipv4.hpp"
#include "runtime/network/plan/desired_state.hpp"
#include "runtime/network/plan/netlink.hpp"

namespace blixard::network {
namespace {

/// Adds one entry for each path of the route.
void add_host_route(const kernel_message& m, host_routes& out) {
  constexpr std::array discarding{RTN_BLACKHOLE, RTN_UNREACHABLE, RTN_PROHIBIT, RTN_THROW};
  const auto head = read_as<rtmsg>(m.body);
  if (m.type != RTM_NEWROUTE || head.rtm_protocol == route_protocol ||
      std::ranges::count(discarding, head.rtm_type) != 0)
    return;
  const attributes all{m.body.substr(std::min(m.body.size(), sizeof head))};
  const auto add_path = [&](const attributes& path, unsigned link) {
    const auto gateway = ntohl(path.number<ipv4>(RTA_GATEWAY));
    std::array<char, IF_NAMESIZE> name{};
    out.push_back({.to = to_text(ipv4{ntohl(all.number<ipv4>(RTA_DST))}) +
                         (head.rtm_dst_len == 32 ? "" : "/" + std::to_string(head.rtm_dst_len)),
                   .gateway = gateway == 0 ? "" : to_text(ipv4{gateway}),
                   .link = ::if_indextoname(link, name.data()) == nullptr ? "" : name.data(),
                   .is_default = head.rtm_dst_len == 0 && head.rtm_table == RT_TABLE_MAIN});
  };
  auto paths = all.find(RTA_MULTIPATH);
  if (paths.empty()) add_path(all, all.number<unsigned>(RTA_OIF));
  while (paths.size() >= sizeof(rtnexthop)) {
    const auto path = read_as<rtnexthop>(paths);
    const auto size = std::clamp<std::size_t>(path.rtnh_len, sizeof path, paths.size());
    add_path(attributes{paths.substr(sizeof path, size - sizeof path)},
             static_cast<unsigned>(path.rtnh_ifindex));
    paths.remove_prefix(size);
  }
}

}  // namespace

host_routes routes_of_host() {
  constexpr int route_dump_attempts = 5;  // a concurrent change interrupts a dump
  rtmsg filter{};
  filter.rtm_family = AF_INET;
  host_routes out;
  for (int i = 0; i < route_dump_attempts; ++i) {
    out.clear();
    if (netlink{NETLINK_ROUTE}.list(RTM_GETROUTE, raw_bytes(filter),
                                    [&](const kernel_message& m) { add_host_route(m, out); }))
      break;
  }
  return out;
}

}  // namespace blixard::network
