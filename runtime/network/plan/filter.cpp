// Generates the node's nftables table, which implements the firewall and NAT for VMs. Its chains:
//
// guests     Anti-spoofing. A VM must send from its own address, and cannot reach the VXLAN tunnel
//            or cloud metadata services. Packets from another host must have a source address
//            that is routed to that host.
// here       Input. VMs cannot reach the node's own ports, and only nodes may send VXLAN packets.
// through    Forwarding. A host that was not a router forwards only for its VMs. Each VM has a
//            limited share of the conntrack table.
// to_guest   A VM accepts replies, traffic from nodes and published ports, traffic that a rule
//            allows, and traffic from VMs of the same tenant on the same network.
// ports_in, ports_out, leaving
//            NAT. Host ports are forwarded to VMs, and outbound traffic uses the host's address.
//
// There is one table for IPv4 and, if the host has IPv6, an equivalent one for IPv6. The full text
// is generated every time, but only the difference from the previous text is passed to nft
// (filter_change.hpp). An `accept` ends evaluation only in this table; other tables still apply.
#include <algorithm>
#include <array>
#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <string_view>

#include "runtime/network/plan/cloud_metadata.hpp"
#include "runtime/network/plan/plan.hpp"

namespace blixard::network {
namespace {

/// Formats a set or map on a single line, as filter_change.hpp requires. `elements` is omitted if
/// empty, because nft rejects an empty list.
template <class Elements, class Text>
std::string format_collection(const std::string& kind, const std::string& name,
                              const std::string& type, const Elements& elements, Text text) {
  std::string all;
  for (const auto& one : elements) all += (all.empty() ? "" : ", ") + text(one);
  return "  " + kind + " " + name + " { type " + type + "; " +
         (all.empty() ? "" : "elements = { " + all + " } ") + "}\n";
}
std::string format_set(const std::string& name, const std::string& type,
                       const std::set<std::string>& elements) {
  return format_collection("set", name, type, elements, [](const auto& one) { return one; });
}

std::string format_link_set(const std::string& name, const std::set<std::string>& links) {
  return format_collection("set", name, "ifname", links,
                           [](const auto& one) { return "\"" + one + "\""; });
}

template <std::size_t N>
std::string joined(const std::array<std::string_view, N>& all) {
  std::string out;
  for (const auto one : all) (out += out.empty() ? "" : ", ") += one;
  return out;
}

/// Returns the rules that block cloud metadata services. `only` is a match that starts each rule.
std::string block_metadata4(const host& here, const std::string& only = {}) {
  const auto begin = "    " + only + "ip daddr ";
  const auto& router = here.cloud_router;
  return begin + "{ " + joined(cloud_services4) + " } drop\n" +
         (router.empty() ? "" : begin + router + " tcp dport { 80, 8080 } drop\n");
}
std::string block_metadata6(const std::string& only = {}) {
  return "    " + only + "ip6 daddr { " + joined(cloud_services6) + " } drop\n";
}

/// The nft keywords for an address family, IPv4 or IPv6.
struct family {
  std::string name = "ip";
  std::string address = "ipv4_addr";
  std::string icmp = "icmp";
  std::string icmp_protocol = "icmp";
  [[nodiscard]] bool is_6() const { return name == "ip6"; }
  /// Replaces the placeholder "IP" in `text` with the family's name.
  [[nodiscard]] std::string expand(std::string text) const {
    for (std::size_t at = 0; (at = text.find("IP ", at)) != std::string::npos; at += name.size())
      text.replace(at, 2, name);
    return text;
  }
};
const family family4;
const family family6{"ip6", "ipv6_addr", "icmpv6", "ipv6-icmp"};

class table {
 public:
  table(const firewall_policy& w, const host& here)
      : policy_(w), here_(here), family_(w.is_6 ? family6 : family4) {}

  std::string str() {
    for (const auto& one : policy_.rules)
      (one.is_deny ? deny_rules_ : allow_rules_) += format_rule(one);
    return family_.expand("table IP blixard {}\ndelete table IP blixard\ntable IP blixard {\n") +
           sets() + chains() + "}\n";
  }

 private:
  [[nodiscard]] std::string format_rule(const policy_rule& w) const {
    std::string line = "    IP saddr " + (w.is_range ? "" : std::string{"@"}) + w.from +
                       " IP daddr @" + w.to + " ";
    std::string ports;
    for (const auto& [first, last] : w.ports) {
      ports += (ports.empty() ? "" : ", ") + std::to_string(first);
      // Some nft releases reject a range such as "80-80", and with it the whole table.
      if (last != first) ports += "-" + std::to_string(last);
    }
    if (!ports.empty())
      line += w.protocol + " dport { " + ports + " } ";
    else if (w.protocol != "any")
      line += "meta l4proto " + (w.protocol == "icmp" ? family_.icmp_protocol : w.protocol) + " ";
    return family_.expand(line) + (w.is_deny ? reject_verdict() : "accept") + "\n";
  }

  [[nodiscard]] std::string reject_verdict() const {
    return "reject with " + family_.icmp + " type admin-prohibited";
  }

  [[nodiscard]] std::string sets() const {
    const auto port_text = [](std::uint16_t port) { return std::to_string(port); };
    const auto endpoint_text = [&](const address_port& p) {
      return p.first + " . " + port_text(p.second);
    };
    const auto ranges = family_.address + "; flags interval";
    auto out = isolation_sets() + format_set("inside", ranges, policy_.inside) +
               format_set("natted", ranges, policy_.natted) +
               format_set("nodes", family_.address, policy_.nodes) +
               format_set("hosts", family_.address, policy_.hosts) +
               format_collection("set", "members", family_.address + " . inet_service",
                                 policy_.members, endpoint_text) +
               format_collection(
                   "set", "seats", "ifname . " + family_.address, policy_.slots,
                   [](const auto& slot) { return "\"" + slot.second + "\" . " + slot.first; });
    out += format_collection("map", "published",
                             "inet_proto . inet_service : " + family_.address + " . inet_service",
                             policy_.published, [&](const auto& p) {
                               return std::string{p.first.udp ? "udp" : "tcp"} + " . " +
                                      port_text(p.first.number) + " : " + endpoint_text(p.second);
                             });
    out += format_collection(
        "map", "forwarded", "inet_service : " + family_.address + " . inet_service",
        policy_.forwarded,
        [&](const auto& p) { return port_text(p.first.number) + " : " + endpoint_text(p.second); });
    for (const auto& [name, members] : policy_.sets)
      out += format_set(name, family_.address, members);
    std::set<std::string> groups;
    for (const auto& [address, group] : policy_.groups) groups.insert(group);
    for (const auto& group : groups)
      out += "  chain from_" + group + " {\n" +
             family_.expand("    IP saddr @" + group + " accept\n") + "  }\n";
    return out + format_collection(
                     "map", "arriving", family_.address + " : verdict", policy_.groups,
                     [](const auto& slot) { return slot.first + " : jump from_" + slot.second; });
  }

  /// Returns the sets that block forwarding between the host's own interfaces. With br_netfilter, a
  /// bridged frame also passes the forward hook, with the bridge as both input and output. Frames
  /// that the host would route are recognised by the bridge's MAC address.
  [[nodiscard]] std::string isolation_sets() const {
    const auto& links = policy_.is_6 ? here_.isolated6 : here_.isolated4;
    std::set<std::string> crossed, routed;
    for (const auto& [bridge, mac] : here_.bridge_macs) {
      if (!links.contains(bridge)) continue;
      const auto pair = "\"" + bridge + "\" . \"" + bridge + "\"";
      crossed.insert(pair);
      routed.insert(pair + " . " + mac);
    }
    return format_link_set("apart", links) + format_set("crossed", "ifname . ifname", crossed) +
           format_set("routed", "ifname . ifname . ether_addr", routed);
  }

  /// Returns the sets for the per-VM limits on two shared resources: DHCP and DNS requests to the
  /// node, and conntrack entries. The limits keep one VM from starving the others.
  [[nodiscard]] std::string limit_sets() const {
    if (!here_.supports_guest_limits) return {};
    std::set<std::string> all;
    std::string sharing;
    for (const auto& [nic_count, links] : policy_.sharing) {
      sharing += format_link_set("sharing" + std::to_string(nic_count), links);
      all.insert(links.begin(), links.end());
    }
    return sharing + format_link_set("sharing", all) +
           "  set asking { type ifname; size 65535; flags dynamic,timeout; timeout 1m; }\n"
           "  set busy { type " +
           family_.address +
           "; size 65535; flags dynamic; }\n  counter crowded { packets 0 bytes 0 }\n";
  }
  [[nodiscard]] std::string rate_limit(const std::string& match) const {
    if (!here_.supports_guest_limits) return {};
    return "    " + match +
           " update @asking { iifname limit rate over 1000/second burst 200 packets } drop\n";
  }
  /// Returns the connection limit rules. The kernel counts per address, so a VM's share is divided
  /// among its NICs and address families.
  [[nodiscard]] std::string connection_limit(const std::string& link,
                                             const std::string& address) const {
    if (!here_.supports_guest_limits) return {};
    const auto rule = [&](const std::string& which, int links) {
      const auto parts = static_cast<std::uint32_t>(here_.has_ipv6 ? 2 * links : links);
      return "    " + link + which + " ct state new add @busy { " +
             family_.expand("IP " + address) + " ct count over " +
             std::to_string(std::max(here_.connections_max / parts, 1U)) +
             " } counter name crowded " + reject_verdict() + "\n";
    };
    auto out = rule(" \"bxt*\" " + link + " != @sharing", 1);
    for (const auto& [nic_count, links] : policy_.sharing)
      out += rule(" @sharing" + std::to_string(nic_count), nic_count);
    return out;
  }

  /// Returns the `guests` chain, which restricts the source and destination of a guest's packets.
  [[nodiscard]] std::string guests() const {
    return R"(  set between { type ifname; elements = { "bx0", "bx1" } }
)" + limit_sets() +
           R"(  chain guests { type filter hook prerouting priority raw; policy accept;
    iifname @between fib saddr . iif oif missing drop
)" +
           family_.expand(
               "    iifname != \"bxt*\" iifname != @between iifname != \"lo\" IP saddr @inside IP "
               "daddr @inside drop\n") +
           (family_.is_6() ? guests6() : guests4()) +
           family_.expand(R"(    udp dport 4789 IP daddr != @inside drop
    udp dport 4789 IP daddr @nodes drop
    udp dport 4789 fib daddr type local drop
  }
)");
  }
  [[nodiscard]] std::string guests4() const {
    return R"(    iifname @between ip daddr 127.0.0.0/8 drop
    iifname != "bxt*" return
    ip daddr 127.0.0.0/8 drop
)" +
           rate_limit(
               "meta l4proto { tcp, udp } th dport { 53, 67 } fib daddr type { local, broadcast "
               "}") +
           R"(    ip saddr 0.0.0.0 udp dport 67 accept
    iifname . ip saddr != @seats drop
)" + block_metadata4(here_);
  }
  [[nodiscard]] std::string guests6() const {
    return "    iifname != \"bxt*\" return\n" + rate_limit("icmpv6 type nd-router-solicit") +
           rate_limit("udp dport 547") +
           R"(    ip6 saddr { ::, fe80::/10 } icmpv6 type { nd-router-solicit, nd-neighbor-solicit, nd-neighbor-advert } accept
    ip6 saddr fe80::/10 udp dport 547 accept
    iifname . ip6 saddr != @seats drop
)" + block_metadata6();
  }

  /// Returns the input and forward chains.
  [[nodiscard]] std::string filters(const std::string& node_ports_match) const {
    const std::string reject_node_ports = " " + node_ports_match + " reject with tcp reset\n";
    // A private namespace can reach every address of the host through its uplink.
    const std::string by_uplink = node_ports_match.empty() || !here_.in_private_namespace
                                      ? ""
                                      : "    iifname \"bxt*\" oifname \"tap0\"" + reject_node_ports;
    const std::string block_node_ports =
        node_ports_match.empty()
            ? ""
            : "    iifname \"bxt*\"" + reject_node_ports +
                  family_.expand("    iifname @between IP saddr != @nodes") + reject_node_ports;
    return family_.expand(R"(  chain here { type filter hook input priority filter; policy accept;
    udp dport 4789 @th,96,24 7700 IP saddr != @hosts drop
)") + block_node_ports +
           connection_limit("iifname", "saddr") + family_.expand(R"(  }
  chain through { type filter hook forward priority filter; policy accept;
    iifname @apart oifname @apart iifname . oifname != @crossed drop
    iifname . oifname . ether daddr @routed drop
    iifname "bxt*" IP daddr . tcp dport @members reject with tcp reset
)") + by_uplink +
           connection_limit("iifname", "saddr") + connection_limit("oifname", "daddr") +
           family_.expand(R"(    oifname "bxt*" jump to_guest
  }
  chain to_guest {
    ct state established,related accept
)") + deny_rules_ +
           family_.expand(R"(    ct status dnat accept
    IP saddr @nodes accept
)") + allow_rules_ +
           family_.expand("    IP daddr vmap @arriving\n") + "    " + reject_verdict() + "\n  }\n";
  }

  [[nodiscard]] std::string nat(const std::string& node_ports_match) const {
    const std::string skip_node_ports =
        node_ports_match.empty() ? "" : "    " + node_ports_match + " return\n";
    const auto published =
        family_.expand("fib daddr type local dnat IP to meta l4proto . th dport map @published\n");
    // In a private namespace, traffic from the LAN and from the host's localhost arrives on the
    // same interface. Published ports apply to both, so they are matched first.
    const std::string from_host = here_.in_private_namespace && !family_.is_6()
                                      ? "    iifname \"tap0\" dnat ip to tcp dport map @forwarded\n"
                                      : "";
    // DHCP and DNS requests to the gateway stay with the node, even if a VM publishes that port.
    std::string gateways;
    for (const auto& one : policy_.gateways) gateways += (gateways.empty() ? "" : ", ") + one;
    const std::string skip_gateway_ports =
        gateways.empty() ? ""
                         : "    iifname \"bxt*\" ip daddr { " + gateways +
                               " } meta l4proto { tcp, udp } th dport { 53, 67 } return\n";
    // Prefer SNAT: the kernel deletes a masqueraded connection when its output interface changes,
    // which happens when the VM migrates to this host.
    const std::string source_nat =
        policy_.self.empty() ? "masquerade\n" : "snat to " + policy_.self + "\n";
    return "  chain ports_in { type nat hook prerouting priority dstnat; policy accept;\n" +
           skip_node_ports + skip_gateway_ports + "    " + published + from_host +
           "  }\n  chain ports_out { type nat hook output priority -100; policy accept;\n" +
           skip_node_ports +
           (family_.is_6() ? "" : "    ip daddr 127.0.0.1 dnat ip to tcp dport map @forwarded\n") +
           // Linux does not route packets for ::1 to another interface.
           (family_.is_6() ? "    ip6 daddr != ::1 " : "    ") + published +
           "  }\n  chain leaving { type nat hook postrouting priority srcnat; policy accept;\n" +
           (family_.is_6() ? ""
                           : "    ip saddr 127.0.0.0/8 oifname \"bxt*\" masquerade\n"
                             "    ip saddr 127.0.0.0/8 oifname @between " +
                                 source_nat) +
           family_.expand(R"(    IP saddr @natted IP daddr != @inside masquerade
    ct status dnat oifname @between )" +
                          source_nat +
                          R"(    ct status dnat IP saddr @inside oifname "bxt*" masquerade
  }
)");
  }

  [[nodiscard]] std::string chains() const {
    std::string own;
    for (const auto port : here_.own_ports) own += (own.empty() ? "" : ", ") + std::to_string(port);
    const std::string node_ports_match = own.empty() ? "" : "tcp dport { " + own + " }";
    return guests() + filters(node_ports_match) + nat(node_ports_match);
  }

  const firewall_policy& policy_;
  const host& here_;
  const family& family_;
  std::string deny_rules_, allow_rules_;  // the deny rules and the allow rules
};

}  // namespace

/// Keeps VLAN traffic away from the host, because Linux would respond there on all of its
/// addresses.
std::string bridge_filter_for(const std::map<std::string, std::string>& macs_of_taps,
                              const std::set<std::string>& on_vlans, const host& here) {
  const auto links =
      format_collection("set", "links", "ifname . ether_addr", macs_of_taps,
                        [](const auto& l) { return "\"" + l.first + "\" . " + l.second; });
  return "table bridge blixard {}\ndelete table bridge blixard\ntable bridge blixard {\n" + links +
         format_link_set("on_vlans", on_vlans) +
         R"(  chain guests { type filter hook prerouting priority -200; policy accept;
    iifname != "bxt*" return
    iifname . ether saddr != @links drop
    iifname . arp saddr ether != @links drop
)" + block_metadata4(here, "meta protocol ip ") +
         block_metadata6("meta protocol ip6 ") + R"(  }
  chain here { type filter hook input priority -200; policy accept;
    iifname @on_vlans drop
  }
}
)";
}

std::string filter_for(const firewall_policy& w, const host& here) { return table{w, here}.str(); }

}  // namespace blixard::network
