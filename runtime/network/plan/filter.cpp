// Generates the nftables table with the firewall and NAT of routed VMs and services. Its chains:
//
// guests     Anti-spoofing. A VM must send from its own address, and cannot reach the VXLAN tunnel
//            or cloud metadata services. Packets from another host must have a source address
//            that is routed to that host.
// here       Input. VMs cannot reach the node's own ports, and only nodes may send VXLAN packets.
// through    Forwarding. A host that was not a router forwards only for its VMs. Each VM has a
//            limited share of the conntrack table.
// denied     The inbound deny rules. They also apply on the host that a client enters by, because
//            the VM's own host sees only that host's address.
// to_guest   A VM accepts replies, traffic from nodes and published ports, traffic that a rule
//            allows, and what its network's policy allows.
// from_guest The outbound rules and policies, if there are any.
// allow_to_*, deny_to_*, deny_from_*
//            The rules of one set of VMs (rule_index.hpp).
// to_host, past_host, host_access
//            A VM needs a rule to reach this host, or other hosts and NFS servers through it.
// ports_in, ports_out, leaving, low_ports
//            NAT. Host ports are forwarded to VMs, and outbound traffic uses the host's address,
//            with a source port below 1024 only by such a rule.
// other_hosts
//            A VM's own host also forwards the published ports of the others, where a program of
//            the host might have the port.
//
// There is one table for IPv4 and, if the host has IPv6, an equivalent one for IPv6. The text lacks
// the elements of the sets that grow with the cluster (vm_sets). Only the difference from the
// previous text is passed to nft (filter_change.hpp). An `accept` ends evaluation only in this
// table; other tables still apply.
#include <algorithm>
#include <cstdint>
#include <map>
#include <set>
#include <string>

#include "runtime/network/plan/nft_text.hpp"
#include "runtime/network/plan/plan.hpp"
#include "runtime/network/plan/rule_index.hpp"

namespace blixard::network {
namespace {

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
/// Matches TCP, UDP and SCTP, whose number nft would look up in /etc/protocols.
constexpr const char* with_ports = "meta l4proto { tcp, udp, 132 } ";

const family family4;
const family family6{"ip6", "ipv6_addr", "icmpv6", icmp6_protocol};

class table {
 public:
  table(const firewall_policy& w, const host& here)
      : policy_(w), here_(here), family_(w.is_6 ? family6 : family4) {}

  [[nodiscard]] std::string str() const {
    return family_.expand("table IP blixard {}\ndelete table IP blixard\ntable IP blixard {\n") +
           sets() + service_objects() + chains() + "}\n";
  }

 private:
  [[nodiscard]] rule_index::text rules(bool outbound, bool is_deny) const {
    const std::string peer_side = outbound ? "daddr" : "saddr";
    rule_index index{
        {.chain = std::string{is_deny ? "deny" : "allow"} + (outbound ? "_from" : "_to"),
         .own_field = family_.name + (outbound ? " saddr" : " daddr"),
         .peer_side = peer_side,
         .icmp = family_.icmp_protocol,
         .verdict = is_deny    ? reject_verdict()
                    : outbound ? "return"
                               : "accept"}};
    for (const auto& w : policy_.rules) {
      if (w.rule->outbound() != outbound || w.rule->deny() != is_deny) continue;
      if (w.peer_range)
        index.add(w.own, *w.peer_range, *w.rule);
      else
        index.add(w.own, family_.name + " " + peer_side + " @" + w.peers, *w.rule);
    }
    return index.str();
  }

  [[nodiscard]] std::string reject_verdict() const {
    return "reject with " + family_.icmp + " type admin-prohibited";
  }

  [[nodiscard]] std::string sets() const {
    const auto port_text = [](std::uint16_t port) { return std::to_string(port); };
    const auto endpoint_text = [&](const address_port& p) {
      return p.first + " . " + port_text(p.second);
    };
    const auto host_port_text = [&](const host_port& p) {
      return std::string{p.udp ? "udp" : "tcp"} + " . " + port_text(p.number);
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
    out += format_set("host_addresses", family_.address, policy_.host_addresses) +
           format_collection("set", "nfs", family_.address + " . inet_service", policy_.nfs_ports,
                             endpoint_text) +
           "  counter blocked { packets 0 bytes 0 }\n";
    out += format_collection(
        "map", "published", "inet_proto . inet_service : " + family_.address + " . inet_service",
        policy_.published,
        [&](const auto& p) { return host_port_text(p.first) + " : " + endpoint_text(p.second); });
    out += format_collection(
        "map", "forwarded", "inet_service : " + family_.address + " . inet_service",
        policy_.forwarded,
        [&](const auto& p) { return port_text(p.first.number) + " : " + endpoint_text(p.second); });
    for (const auto& [name, members] : policy_.sets.members)
      out += format_set(name, family_.address, {});
    auto remote = policy_.entered;
    std::erase_if(remote, [&](const auto& address) { return policy_.slots.contains(address); });
    return out + format_set("remote", family_.address, remote) +
           format_link_set("arrivals", here_.arrivals) + default_policies(false) +
           (policy_.filters_outbound ? default_policies(true) : "");
  }

  /// Returns the map from each local VM to its network's policy, and the chains that it jumps to.
  [[nodiscard]] std::string default_policies(bool outbound) const {
    std::map<std::string, std::string> verdicts, bodies;
    for (const auto& [address, usual] : policy_.defaults) {
      const auto policy = outbound ? usual.outbound : usual.inbound;
      if (!outbound && policy == pb::TRAFFIC_ALLOW) verdicts[address] = "accept";
      if (policy == (outbound ? pb::TRAFFIC_ALLOW : pb::TRAFFIC_DENY) || verdicts.contains(address))
        continue;
      const bool is_tenant = policy == pb::TRAFFIC_TENANT;
      const auto chain = !outbound   ? "from_" + usual.neighbours
                         : is_tenant ? "to_" + usual.neighbours
                                     : std::string{"to_nobody"};
      verdicts[address] = "jump " + chain;
      bodies[chain] = !outbound   ? "IP saddr @" + usual.neighbours + " accept"
                      : is_tenant ? "IP daddr != @" + usual.neighbours + " " + reject_verdict()
                                  : reject_verdict();
    }
    std::string out;
    for (const auto& [chain, body] : bodies)
      out += format_chain(chain, family_.expand("    " + body + "\n"));
    return out + format_collection("map", outbound ? "departing" : "arriving",
                                   family_.address + " : verdict", verdicts,
                                   [](const auto& one) { return one.first + " : " + one.second; });
  }

  /// Returns the chains that spread the connections of services. A floating address leads nowhere
  /// else, so its chain ends the evaluation.
  [[nodiscard]] std::string service_objects() const {
    if (!policy_.has_services) return {};
    std::string floating, on_hosts;
    for (const auto& [at, to] : policy_.services) {
      if (to.backends.empty()) continue;
      const auto& [address, port] = at;
      std::string turns;
      for (std::size_t i = 0; i < to.backends.size(); ++i)
        turns += (i == 0 ? "" : ", ") + std::to_string(i) + " : " + to.backends[i];
      (address.empty() ? on_hosts : floating) +=
          "    " + (address.empty() ? "" : family_.expand("IP daddr " + address + " ")) +
          (port.udp ? "udp" : "tcp") + " dport " + std::to_string(port.number) +
          " dnat to numgen inc mod " + std::to_string(to.backends.size()) + " map { " + turns +
          " } : " + std::to_string(to.guest_port) + "\n";
    }
    return format_set("floating", family_.address, policy_.floating) +
           format_set("lan_backends", family_.address, policy_.lan_backends) +
           format_chain("floating_ports", floating + "    accept\n") +
           format_chain("service_ports", on_hosts + "    return\n");
  }
  /// Returns the rules if the cluster has services.
  [[nodiscard]] std::string for_services(const std::string& rules) const {
    return policy_.has_services ? family_.expand(rules) : std::string{};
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
    // Without this, a floating address would expose the host's own programs.
    const auto close_floating = for_services(
        "    IP daddr @floating meta l4proto tcp reject with tcp reset\n"
        "    IP daddr @floating meta l4proto != " +
        family_.icmp_protocol + " reject\n");
    return family_.expand(R"(  chain here { type filter hook input priority filter; policy accept;
    udp dport 4789 @th,96,24 7700 IP saddr != @hosts drop
)") + close_floating +
           block_node_ports + connection_limit("iifname", "saddr") + outbound_to_host() +
           family_.expand(R"(  }
  chain through { type filter hook forward priority filter; policy accept;
    ct status dnat IP daddr @entered jump denied
    iifname "bxt*" IP daddr @entered jump denied
)") + (policy_.filters_outbound ? "    iifname \"bxt*\" jump from_guest\n" : "") +
           for_services(R"(    ct status dnat iifname != "bxt*" IP daddr @lan_backends accept
    ct status dnat oifname != "bxt*" IP saddr @lan_backends accept
)") + family_.expand(R"(    iifname @apart oifname @apart iifname . oifname != @crossed drop
    iifname . oifname . ether daddr @routed drop
    iifname "bxt*" IP daddr . tcp dport @members reject with tcp reset
)") + by_uplink +
           (policy_.protects_hosts ? "    ct state new iifname \"bxt*\" jump past_host\n" : "") +
           connection_limit("iifname", "saddr") + connection_limit("oifname", "daddr") +
           "    oifname \"bxt*\" jump to_guest\n  }\n" +
           family_.expand(
               R"(  chain from_host { type filter hook output priority filter; policy accept;
    IP daddr @remote IP daddr @inside jump denied
  }
)") + guest_chains() +
           host_chains();
  }

  /// Applies the outbound rules to traffic for the host, except for what configures the guest.
  [[nodiscard]] std::string outbound_to_host() const {
    const auto dns = policy_.gateways.empty()
                         ? ""
                         : "    ip daddr { " + gateway_list() +
                               " } meta l4proto { tcp, udp } th dport 53 return\n";
    return "    iifname != \"bxt*\" return\n" +
           (family_.is_6() ? "    icmpv6 type { nd-router-solicit, nd-neighbor-solicit, "
                             "nd-neighbor-advert } return\n    udp dport 547 return\n"
                           : "    udp dport 67 return\n" + dns) +
           (policy_.filters_outbound ? "    jump from_guest\n" : "") +
           (policy_.protects_hosts ? "    jump to_host\n" : "");
  }

  /// Returns the rules for connections that are established, here or before a live migration.
  static std::string known(const std::string& link, const std::string& verdict) {
    return "    ct state established,related " + verdict + "\n    " + link + " @arrivals " +
           tcp_continuation + " " + verdict + "\n";
  }

  /// These chains look at the destination before NAT, because other software, such as Docker, also
  /// forwards ports of the host.
  [[nodiscard]] std::string host_chains() const {
    if (!policy_.protects_hosts) return {};
    return format_chain("to_host", known("iifname", "return") + "    goto host_access\n") +
           format_chain(
               "past_host",
               for_services("    ct status dnat IP daddr @lan_backends return\n") +
                   family_.expand(
                       R"(    IP daddr @inside IP daddr != @nodes return
)" + known("iifname", "return") +
                       R"(    meta l4proto { tcp, udp } IP daddr . th dport @nfs goto host_access
    ct original IP daddr @host_addresses goto host_access
)")) +
           format_chain("host_access",
                        "    " + family_.icmp + " type echo-request return\n" +
                            host_access_rules() +
                            "    meta pkttype != host drop\n    counter name blocked " +
                            reject_verdict() + "\n");
  }
  [[nodiscard]] std::string host_access_rules() const {
    std::string out;
    for (const auto& w : policy_.rules) {
      if (!w.rule->host_access()) continue;
      const auto begin = family_.expand("    IP saddr @" + w.own + " ct original IP daddr ") +
                         prefix_text(*w.peer_range) + " ";
      if (w.rule->ports().empty())
        out += begin + protocol_match(w.rule->protocol(), family_.icmp_protocol) + "return\n";
      // nft cannot read its own listing of a set of these ports.
      for (const auto& range : w.rule->ports())
        out += begin + "meta l4proto " + w.rule->protocol() + " ct original proto-dst " +
               port_range_text(range.first(), range.last()) + " return\n";
    }
    return out;
  }

  [[nodiscard]] std::string guest_chains() const {
    // The other nodes have applied the deny rules to the client's own address.
    const auto checked =
        family_.expand("    iifname @between IP saddr @nodes IP daddr @entered return\n");
    const auto denied_in = rules(false, true);
    const auto allowed_in = rules(false, false);
    auto out =
        denied_in.chains + allowed_in.chains +
        format_chain("denied", known("oifname", "return") + checked + denied_in.lines) +
        format_chain("to_guest", known("oifname", "accept") + family_.expand(R"(    jump denied
    ct status dnat accept
    IP saddr @nodes accept
)") + allowed_in.lines + family_.expand("    IP daddr vmap @arriving\n    ") +
                                     reject_verdict() + "\n");
    if (!policy_.filters_outbound) return out;
    const auto denied_out = rules(true, true);
    const auto allowed_out = rules(true, false);
    return out + denied_out.chains + allowed_out.chains +
           format_chain("from_guest", known("iifname", "return") + denied_out.lines +
                                          allowed_out.lines +
                                          family_.expand("    IP saddr vmap @departing\n"));
  }

  [[nodiscard]] std::string gateway_list() const {
    std::string out;
    for (const auto& one : policy_.gateways) out += (out.empty() ? "" : ", ") + one;
    return out;
  }

  [[nodiscard]] std::string nat(const std::string& node_ports_match) const {
    const std::string skip_node_ports =
        node_ports_match.empty() ? "" : "    " + node_ports_match + " return\n";
    const auto to_vm = family_.expand("dnat IP to meta l4proto . th dport map @published\n");
    const auto published = "fib daddr type local " + to_vm;
    // In a private namespace, traffic from the LAN and from the host's localhost arrives on the
    // same interface. Published ports apply to both, so they are matched first.
    const std::string from_host = here_.in_private_namespace && !family_.is_6()
                                      ? "    iifname \"tap0\" dnat ip to tcp dport map @forwarded\n"
                                      : "";
    // DHCP and DNS requests to the gateway stay with the node, even if a VM publishes that port.
    const auto gateways = gateway_list();
    const std::string skip_gateway_ports =
        gateways.empty() ? ""
                         : "    iifname \"bxt*\" ip daddr { " + gateways +
                               " } meta l4proto { tcp, udp } th dport { 53, 67 } return\n";
    // Every host serves a floating address to its own VMs, so that rules see their addresses.
    const auto floating =
        for_services("    IP daddr @floating fib daddr type local goto floating_ports\n");
    // Linux does not route packets for ::1 to another interface.
    const std::string not_loopback6 = family_.is_6() ? "    ip6 daddr != ::1 " : "    ";
    const auto services = for_services(not_loopback6 + "fib daddr type local jump service_ports\n");
    std::string other_hosts, to_other_hosts;
    if (policy_.protects_hosts) {
      other_hosts = format_chain(
          "other_hosts",
          host_access_rules() + for_services("    jump service_ports\n") + "    " + to_vm);
      to_other_hosts =
          family_.expand("    iifname \"bxt*\" IP daddr @host_addresses jump other_hosts\n");
    }
    return other_hosts +
           "  chain ports_in { type nat hook prerouting priority dstnat; policy accept;\n" +
           for_services("    iifname \"bxt*\" IP daddr @floating goto floating_ports\n") +
           floating + skip_node_ports + skip_gateway_ports + services + "    " + published +
           from_host + to_other_hosts +
           "  }\n  chain ports_out { type nat hook output priority -100; policy accept;\n" +
           floating + skip_node_ports + services +
           (family_.is_6() ? "" : "    ip daddr 127.0.0.1 dnat ip to tcp dport map @forwarded\n") +
           not_loopback6 + published + "  }\n" + leaving();
  }

  [[nodiscard]] std::string leaving() const {
    std::string out =
        "  chain leaving { type nat hook postrouting priority srcnat; policy accept;\n";
    if (policy_.protects_hosts)
      out += family_.expand(std::string{"    "} + with_ports +
                            "th sport < 1024 IP saddr @inside IP saddr != @nodes jump low_ports\n");
    out += source_nat(false) + "  }\n";
    if (!policy_.protects_hosts) return out;
    return out + format_chain("low_ports", host_access_rules() + source_nat(true));
  }

  /// The kernel keeps a source port if it can, and never replaces a high one by a low one.
  [[nodiscard]] std::string source_nat(bool to_high_port) const {
    const auto begin = std::string{"    "} + (to_high_port ? with_ports : "");
    const std::string ports = to_high_port ? ":1024-65535\n" : "\n";
    const auto masquerade = (to_high_port ? "masquerade to " : "masquerade") + ports;
    // Prefer SNAT: the kernel deletes a masqueraded connection when its output interface changes,
    // which happens when the VM migrates to this host.
    const auto self = family_.is_6() && to_high_port ? "[" + policy_.self + "]" : policy_.self;
    const auto as_node = policy_.self.empty() ? masquerade : "snat to " + self + ports;
    auto out = for_services(begin + "ct status dnat IP daddr @lan_backends " + masquerade);
    if (!family_.is_6() && !to_high_port)
      out += "    ip saddr 127.0.0.0/8 oifname \"bxt*\" " + masquerade +
             "    ip saddr 127.0.0.0/8 oifname @between " + as_node;
    return out + family_.expand(begin + "IP saddr @natted IP daddr != @inside " + masquerade +
                                begin + "ct status dnat oifname @between " + as_node + begin +
                                "ct status dnat IP saddr @inside oifname \"bxt*\" " + masquerade);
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
};

}  // namespace

std::string filter_for(const firewall_policy& w, const host& here) { return table{w, here}.str(); }

}  // namespace blixard::network
