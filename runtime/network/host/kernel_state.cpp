#include "runtime/network/host/kernel_state.hpp"

#include <arpa/inet.h>
#include <netinet/in.h>
// Include the kernel headers after <netinet/in.h>, so that they do not redefine its types.
#include <linux/fib_rules.h>
#include <linux/if_addr.h>
#include <linux/if_link.h>
#include <linux/if_tun.h>
#include <linux/ip.h>
#include <linux/ipv6.h>
#include <linux/neighbour.h>
#include <linux/rtnetlink.h>
#include <net/if.h>

#include <algorithm>
#include <array>
#include <sstream>

#include "runtime/base/text/hex.hpp"
#include "runtime/network/plan/netlink.hpp"

namespace blixard::network {
namespace {

constexpr int dump_attempts = 5;  // a concurrent change interrupts a dump
constexpr std::uint32_t default_metric6 = 1024;

/// Formats an IPv4 or IPv6 address. Returns an empty string for any other length.
std::string address_text(std::string_view bytes) {
  std::array<char, INET6_ADDRSTRLEN> text{};
  const int family = bytes.size() == 4 ? AF_INET : AF_INET6;
  if (bytes.size() != 4 && bytes.size() != 16) return {};
  return ::inet_ntop(family, bytes.data(), text.data(), text.size());
}

/// Returns element `index` of an interface's IPv4 or IPv6 devconf array.
int setting(std::string_view all, std::size_t index) {
  return all.size() >= (index + 1) * sizeof(int) ? read_as<int>(all.substr(index * sizeof(int)))
                                                 : 0;
}

class reader {
 public:
  std::optional<kernel_state> read(kernel_routes which) {
    const auto links = [this](const auto& m) { add_link(m); };
    const auto addresses = [this](const auto& m) { add_address(m); };
    const auto routes = [this](const auto& m) { add_route(m); };
    const auto neighbours = [this](const auto& m) { add_neighbour(m); };
    // Read the interfaces first, because all other objects refer to their names.
    bool is_complete =
        list(RTM_GETLINK, ifinfomsg{}, links) && list(RTM_GETADDR, ifaddrmsg{}, addresses);
    for (const std::uint8_t family : {AF_INET, AF_INET6}) {
      rtmsg route_filter{};
      route_filter.rtm_family = family;
      route_filter.rtm_protocol = route_protocol;
      ndmsg neighbour_filter{};
      neighbour_filter.ndm_family = family;
      is_complete = is_complete &&
                    (which == kernel_routes::skip || list(RTM_GETROUTE, route_filter, routes)) &&
                    list(RTM_GETNEIGH, neighbour_filter, neighbours);
      fib_rule_hdr rules{};
      rules.family = family;
      (family == AF_INET ? out_.has_rules4 : out_.has_rules6) =
          list(RTM_GETRULE, rules, [this](const auto& m) { add_rule(m); });
    }
    return is_complete && list_forwarding(neighbours) ? std::optional(std::move(out_))
                                                      : std::nullopt;
  }

 private:
  template <class Head>
  bool list(std::uint16_t type, const Head& head, const netlink::listener& each) {
    return kernel_.list(type, raw_bytes(head), each);
  }

  /// Lists the forwarding database (FDB) of the VXLAN interface, if that interface exists.
  bool list_forwarding(const netlink::listener& each) {
    const auto link = out_.links.find(overlay);
    if (link == out_.links.end()) return true;
    ndmsg head{};
    head.ndm_family = AF_BRIDGE;
    return kernel_.list(
        RTM_GETNEIGH,
        std::string{raw_bytes(head)} + attribute(NDA_IFINDEX, raw_bytes(link->second.index)), each);
  }

  void add_link(const kernel_message& m) {
    const auto head = read_as<ifinfomsg>(m.body);
    const attributes all{m.body.substr(std::min(m.body.size(), sizeof head))};
    const attributes info{all.find(IFLA_LINKINFO)};
    const attributes families{all.find(IFLA_AF_SPEC)};
    const auto conf4 = attributes{families.find(AF_INET)}.find(IFLA_INET_CONF);
    const auto conf6 = attributes{families.find(AF_INET6)}.find(IFLA_INET6_CONF);
    const auto name = all.text(IFLA_IFNAME);
    link_state& l = out_.links[name];
    l = {.index = static_cast<unsigned>(head.ifi_index),
         .kind = info.text(IFLA_INFO_KIND),
         .master = all.number<std::uint32_t>(IFLA_MASTER),
         .is_up = (head.ifi_flags & IFF_UP) != 0,
         .has_carrier = (head.ifi_flags & IFF_RUNNING) != 0,
         .mtu = all.number<std::uint32_t>(IFLA_MTU),
         .mac = hex_encode(all.find(IFLA_ADDRESS), ":"),
         .alias = all.text(IFLA_IFALIAS),
         .proxy_arp = setting(conf4, IPV4_DEVCONF_PROXY_ARP - 1) != 0,
         .arp_ignore = setting(conf4, IPV4_DEVCONF_ARP_IGNORE - 1),
         .forwards4 = setting(conf4, IPV4_DEVCONF_FORWARDING - 1) != 0,
         .forwards6 = setting(conf6, DEVCONF_FORWARDING) != 0,
         .route_localnet = setting(conf4, IPV4_DEVCONF_ROUTE_LOCALNET - 1) != 0,
         .has_ipv6 = !conf6.empty() && setting(conf6, DEVCONF_DISABLE_IPV6) == 0,
         .accept_ra = setting(conf6, DEVCONF_ACCEPT_RA) != 0,
         .addresses = {}};
    const attributes details{info.find(IFLA_INFO_DATA)};
    l.filters_vlans =
        l.kind == "bridge" && details.number<std::uint8_t>(IFLA_BR_VLAN_FILTERING) != 0;
    l.runs_stp = l.kind == "bridge" && details.number<std::uint32_t>(IFLA_BR_STP_STATE) != 0;
    names_[l.index] = name;
  }

  void add_address(const kernel_message& m) {
    const auto head = read_as<ifaddrmsg>(m.body);
    const attributes all{m.body.substr(std::min(m.body.size(), sizeof head))};
    const auto own = all.find(all.find(IFA_LOCAL).empty() ? IFA_ADDRESS : IFA_LOCAL);
    if (const auto link = out_.links.find(names_[head.ifa_index]);
        link != out_.links.end() && !is_floating_address(m))
      link->second.addresses.push_back(ip_from_bytes(own));
    out_.lines.insert("address replace " + address_text(own) + "/" +
                      std::to_string(head.ifa_prefixlen) + " dev " + names_[head.ifa_index] +
                      (head.ifa_family == AF_INET6 ? " nodad" : ""));
  }

  void add_route(const kernel_message& m) {
    auto line = own_route_in(m, [this](unsigned index) { return names_[index]; });
    if (!line.empty()) out_.routes.insert(std::move(line));
  }

  void add_rule(const kernel_message& m) {
    const auto head = read_as<fib_rule_hdr>(m.body);
    const attributes all{m.body.substr(std::min(m.body.size(), sizeof head))};
    if (all.number<std::uint8_t>(FRA_PROTOCOL) != route_protocol || head.table != RT_TABLE_MAIN ||
        all.number<std::uint32_t>(FRA_PRIORITY) != rule_priority || all.find(FRA_DST).empty())
      return;
    out_.lines.insert(
        rule_for(address_text(all.find(FRA_DST)) + "/" + std::to_string(head.dst_len)).make);
  }

  void add_neighbour(const kernel_message& m) {
    const auto head = read_as<ndmsg>(m.body);
    if (m.type != RTM_NEWNEIGH || (head.ndm_state & NUD_PERMANENT) == 0) return;
    const attributes all{m.body.substr(std::min(m.body.size(), sizeof head))};
    const auto mac = hex_encode(all.find(NDA_LLADDR), ":");
    const auto at = address_text(all.find(NDA_DST));
    const auto dev = " dev " + names_[static_cast<unsigned>(head.ndm_ifindex)];
    out_.lines.insert(head.ndm_family == AF_BRIDGE
                          ? "fdb replace " + mac + dev + " dst " + at
                          : "neigh replace " + at + " lladdr " + mac + dev + " nud permanent");
  }

  netlink kernel_{NETLINK_ROUTE};
  kernel_state out_;
  std::map<unsigned, std::string> names_;  // interface names by index
};

/// Returns true if the interface matches the command "link set dev NAME KEY VALUE ... up".
bool link_matches(const kernel_state& all, const std::string& line) {
  std::istringstream words{line};
  std::string word, value;
  for (int i = 0; i < 4; ++i) words >> word;
  const auto found = all.links.find(word);
  if (found == all.links.end()) return false;
  const auto& l = found->second;
  while (words >> word) {
    if (word == "up" || word == "down") {
      if (l.is_up != (word == "up")) return false;
      continue;
    }
    words >> value;
    const auto master = all.links.find(value);
    const bool matches = word == "mtu"       ? std::to_string(l.mtu) == value
                         : word == "address" ? l.mac == value
                         : word == "alias"   ? l.alias == value
                         : word == "master"
                             ? master != all.links.end() && master->second.index == l.master
                             : false;
    if (!matches) return false;
  }
  return true;
}

}  // namespace

bool kernel_state::has(const step& s) const {
  constexpr std::string_view flush = "address flush";
  if (s.make.starts_with("link set ")) return link_matches(*this, s.make);
  if (s.make.starts_with("rule ") && !(s.by_ipv6 ? has_rules6 : has_rules4)) return true;
  if (!s.make.starts_with(flush)) return lines.contains(s.make);
  const auto link = s.make.substr(flush.size());  // " dev NAME"
  return std::ranges::none_of(lines, [&](const std::string& line) {
    return line.starts_with("address ") &&
           (line.ends_with(link) || line.find(link + " ") != std::string::npos);
  });
}

std::set<std::string> networks_of_host(const kernel_state& all,
                                       const std::set<std::string>& default_links) {
  constexpr std::array<std::string_view, 4> local_kinds{"veth", "dummy", "ifb", "vrf"};
  const auto is_external = [&](const link_state& l) {
    return l.kind != "bridge" && std::ranges::find(local_kinds, l.kind) == local_kinds.end();
  };
  // A bridge that only connects VMs and containers has just taps and veth pairs as ports.
  const auto has_external_port = [&](const link_state& bridge) {
    return std::ranges::any_of(all.links, [&](const auto& l) {
      return l.second.master == bridge.index && l.second.kind != "tun" && is_external(l.second);
    });
  };
  std::set<unsigned> bridges;
  for (const auto& [name, l] : all.links)
    if (l.kind == "bridge") bridges.insert(l.index);
  std::set<std::string> out;
  for (const auto& [name, l] : all.links) {
    if (name == "lo" || is_our_link(name) || bridges.contains(l.master)) continue;
    if (l.kind != "bridge" || default_links.contains(name) || has_external_port(l))
      out.insert(name);
  }
  return out;
}

std::optional<kernel_state> read_kernel_state(kernel_routes routes) {
  std::optional<kernel_state> out;
  for (int i = 0; i < dump_attempts && !out; ++i) out = reader{}.read(routes);
  return out;
}

std::string own_route_in(const kernel_message& m,
                         const std::function<std::string(unsigned)>& name_of_link) {
  const auto head = read_as<rtmsg>(m.body);
  if ((m.type != RTM_NEWROUTE && m.type != RTM_DELROUTE) || head.rtm_protocol != route_protocol)
    return {};
  const attributes all{m.body.substr(std::min(m.body.size(), sizeof head))};
  const bool is_6 = head.rtm_family == AF_INET6;
  const auto to = all.find(RTA_DST);
  const bool is_unreachable = head.rtm_type == RTN_UNREACHABLE;
  std::string line = "route replace " + std::string{is_unreachable ? "unreachable " : ""} +
                     (to.empty() ? (is_6 ? "::" : "0.0.0.0") : address_text(to));
  if (head.rtm_dst_len != (is_6 ? 128 : 32)) line += "/" + std::to_string(head.rtm_dst_len);
  if (const auto via = all.find(RTA_GATEWAY); !via.empty()) line += " via " + address_text(via);
  if (!is_unreachable) line += " dev " + name_of_link(all.number<unsigned>(RTA_OIF));
  if (!all.find(RTA_GATEWAY).empty()) line += " onlink";
  const auto metric = all.number<std::uint32_t>(RTA_PRIORITY);
  if (metric != 0 && !(is_6 && metric == default_metric6))
    line += " metric " + std::to_string(metric);
  if (const auto own = all.find(RTA_PREFSRC); !own.empty()) line += " src " + address_text(own);
  return line + " proto " + std::to_string(route_protocol);
}

bool is_floating_address(const kernel_message& m) {
  const auto head = read_as<ifaddrmsg>(m.body);
  return (head.ifa_flags & (IFA_F_PERMANENT | IFA_F_DEPRECATED)) == IFA_F_DEPRECATED &&
         head.ifa_prefixlen == (head.ifa_family == AF_INET ? 32 : 128);
}

}  // namespace blixard::network
