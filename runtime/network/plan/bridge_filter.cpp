#include "runtime/network/plan/bridge_filter.hpp"

#include <algorithm>
#include <array>
#include <map>
#include <memory>
#include <vector>

#include "messages/domain/identity.hpp"
#include "messages/domain/networks.hpp"
#include "messages/domain/vm_incoming.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/guard/shared/tap.hpp"
#include "runtime/network/plan/nft_text.hpp"
#include "runtime/network/plan/rule_index.hpp"
#include "runtime/network/plan/vm_selectors.hpp"
#include "runtime/state/rules/network/firewall_rules.hpp"
#include "runtime/state/rules/network/lans.hpp"
#include "runtime/state/rules/network/services.hpp"

namespace blixard::network {
namespace {

std::string line(const std::string& rule) { return "    " + rule + "\n"; }
std::string in_quotes(const std::string& link) { return "\"" + link + "\""; }

std::string advert_target(const ip_address& address) {
  return "0x" + hex_encode(bytes_of(address));
}

/// The parts of a rule that differ between the two directions.
struct side {
  bool outbound;
  std::string chain;
  std::string own_link;
  std::string peer_address;
  /// What a guest needs to configure itself and to be found, whatever the rules say. A DHCP client
  /// that cannot renew its lease by unicast falls back to broadcast.
  std::string essentials;
};
const side inbound_side{
    false, "to_guest", "oifname", "saddr",
    R"(    icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert, nd-router-advert, mld-listener-query } accept
    meta protocol ip udp sport 67 udp dport 68 accept
    meta protocol ip6 udp sport 547 udp dport 546 accept
)"};
const side outbound_side{
    true, "from_guest", "iifname", "daddr",
    R"(    icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert, nd-router-solicit, mld-listener-report, mld2-listener-report, mld-listener-done } accept
    ip daddr 255.255.255.255 udp dport 67 accept
    ip6 daddr ff02::1:2 udp dport 547 accept
)"};

/// Returns the rules that keep a guest from posing as another machine, a router or a DHCP server.
std::string guard_rules(const pb::VmSpec& spec, const pb::Nic& nic, const pb::Network& lan) {
  // A VLAN tag would hide the packet from the following rules. QEMU sends RARP after a migration.
  std::string out = line("ether type != { arp, ip, ip6, 0x8035 } drop");
  if (!spec.allows_dhcp_server())
    out += line("meta protocol ip udp dport 68 drop") + line("meta protocol ip udp sport 67 drop") +
           line("meta protocol ip6 udp dport 546 drop") +
           line("meta protocol ip6 udp sport 547 drop");
  if (spec.allows_router()) return out;
  const std::string advert = "icmpv6 type nd-neighbor-advert ";
  const auto target_is = [&](const char* relation, const ip_address& address) {
    return advert + "@th,64,128 " + relation + " " + advert_target(address) + " ";
  };
  out += line("icmp type { redirect, router-advertisement } drop") +
         line("icmpv6 type { nd-router-advert, nd-redirect } drop") +
         line(advert + "@th,32,8 & 0x80 != 0 drop");  // the router flag
  if (const auto gateway = parse_ip(lan.gateway6()))
    out +=
        line("ip6 saddr " + to_text(*gateway) + " drop") + line(target_is("==", *gateway) + "drop");
  const auto own4 = nic.has_lan() ? nic.address() : "";
  out += own4.empty() ? line("arp saddr ip @assigned4 drop") + line("ip saddr @assigned4 drop")
                      : line("arp saddr ip != { 0.0.0.0, " + own4 + " } drop") +
                            line("ip saddr 0.0.0.0 udp dport 67 return") +
                            line("ip saddr != " + own4 + " drop");
  const auto own6 = nic.has_lan() ? parse_ip(nic.address6()) : std::nullopt;
  if (!own6)
    return out + line("ip6 saddr @assigned6 drop") + line(advert + "@th,64,128 @targets6 drop");
  return out + line("ip6 saddr != { ::, fe80::/10, " + to_text(*own6) + " } drop") +
         line(target_is("!=", *own6) + "@th,64,16 != 0xfe80 drop");
}

class bridge_table {
 public:
  bridge_table(const desired_state& all, const host& here, vm_sets& sets)
      : all_(all), here_(here), selectors_(sets.selectors), members_(sets.members) {
    all.of<state::rule_table>().for_each(
        [&](const auto& i) { unused_rules_.push_back(i.message); });
    all.each_nearby_vm([this](const pb::Vm& vm) { add_local_nics(vm); });
    std::ranges::sort(rules_, {}, &pb::Rule::name);
  }

  [[nodiscard]] std::string str(const std::set<std::string>& on_vlans) {
    if (macs_.empty()) return {};
    const auto firewall = filtered_.empty() ? std::string{} : firewall_chains();  // names the sets
    return "table bridge blixard {}\ndelete table bridge blixard\ntable bridge blixard {\n" +
           format_collection("set", "links", "ifname . ether_addr", macs_,
                             [](const auto& l) { return in_quotes(l.first) + " . " + l.second; }) +
           format_link_set("on_vlans", on_vlans) + sets_of_vms() + guards() +
           R"(  chain guests { type filter hook prerouting priority -300; policy accept;
    iifname != "bxt*" return
    iifname . ether saddr != @links drop
    iifname . arp saddr ether != @links drop
)" + block_metadata4(here_, "meta protocol ip ") +
           block_metadata6("meta protocol ip6 ") + R"(    iifname vmap @guards
  }
  chain here { type filter hook input priority -200; policy accept;
    iifname @on_vlans drop
  }
)" + firewall +
           "}\n";
  }

 private:
  struct filtered_nic {
    std::shared_ptr<const pb::Network> lan;
    std::string neighbours;
  };

  [[nodiscard]] bool is_local(const pb::Vm& vm) const {
    return node_id{vm.node()} == here_.self || is_migrating_to(vm, here_.self);
  }

  void add_local_nics(const pb::Vm& vm) {
    if (!is_local(vm)) return;
    for (const auto& nic : vm.nics()) {
      const auto lan = all_.network_of(nic);
      if (!is_lan(*lan)) continue;
      const auto tap = vm::tap_name(generated_mac_of(nic));
      macs_[tap] = hex_encode(nic.mac(), ":");
      if (is_guarded(nic, *lan)) guards_[tap] = guard_rules(vm.spec(), nic, *lan);
      if (!lan->firewall() || !here_.has_bridge_firewall) continue;
      filtered_[tap] = {lan, selectors_.neighbours_of(vm, nic)};
      std::erase_if(unused_rules_, [&](const auto& rule) {
        const bool applies = state::is_protected(*rule, vm, nic);
        if (applies) rules_.push_back(rule);
        return applies;
      });
    }
  }

  /// Adds the addresses that no VM may claim, other than those of VMs.
  void add_reserved_addresses() {
    const auto add = [this](const ip_address& address) {
      members_[address.is_6 ? "assigned6" : "assigned4"].insert(to_text(address));
      if (address.is_6) members_["targets6"].insert(advert_target(address));
    };
    for (const auto& n : all_.networks)
      if (const auto gateway = parse_ip(n->gateway())) add(*gateway);
    for (const auto& i : all_.of<state::service_table>())
      if (const auto address = parse_ip(i.message->address())) add(*address);
    for (const auto& [address, node] : state::host_addresses(*all_.nodes)) add(address);
  }

  [[nodiscard]] std::string sets_of_vms() {
    if (guards_.empty()) return {};
    add_reserved_addresses();
    const auto declare = [this](const std::string& name, const char* type) {
      members_[name];
      return format_set(name, type, {});
    };
    std::map<std::string, std::set<std::string>> taps;
    for (const auto& name : selectors_.names()) taps[name];
    all_.each_nearby_vm([&](const pb::Vm& vm) {
      for (const auto& nic : vm.nics())
        if (is_local(vm) && is_on_lan(nic))
          selectors_.each_set_of(vm, nic, [&](const std::string& name) {
            taps[name].insert(vm::tap_name(generated_mac_of(nic)));
          });
    });
    // Debian 12's nft has no name for the target of a neighbour advertisement.
    auto out = declare("targets6", "typeof @th,64,128") + declare("assigned4", "ipv4_addr") +
               declare("assigned6", "ipv6_addr");
    for (const auto& [name, links] : taps)
      out += format_link_set(name, links) + declare(name + "_mac", "ether_addr") +
             declare(name + "_4", "ipv4_addr") + declare(name + "_6", "ipv6_addr");
    return out;
  }

  [[nodiscard]] std::string guards() const {
    std::string out;
    for (const auto& [tap, rules] : guards_) out += format_chain("guard_" + tap, rules);
    return out +
           format_collection("map", "guards", "ifname : verdict", guards_, [](const auto& one) {
             return in_quotes(one.first) + " : jump guard_" + one.first;
           });
  }

  /// Returns the alternative matches for the VMs of a set.
  static std::vector<std::string> peer_matches(const side& s, const std::string& set) {
    return {"ether " + s.peer_address + " @" + set + "_mac",
            "ip " + s.peer_address + " @" + set + "_4",
            "ip6 " + s.peer_address + " @" + set + "_6"};
  }

  rule_index::text rules_of(const side& s, bool is_deny) {
    rule_index index{{.chain = s.chain + (is_deny ? "_deny" : "_allow"),
                      .own_field = s.own_link,
                      .peer_side = s.peer_address,
                      .icmp = "{ icmp, " + std::string{icmp6_protocol} + " }",
                      .verdict = is_deny ? "drop" : "accept"}};
    for (const auto& rule : rules_) {
      if (rule->outbound() != s.outbound || rule->deny() != is_deny) continue;
      if (rule->from_addresses().empty())
        for (const auto& peers : peer_matches(s, selectors_.peers_of(*rule)))
          index.add(selectors_.protected_by(*rule), peers, *rule);
      for (const bool is_6 : {false, true})
        if (const auto prefix = state::peer_prefix(*rule, all_.range6(), is_6))
          index.add(selectors_.protected_by(*rule), *prefix, *rule);
    }
    return index.str();
  }

  /// Returns the map from each VM to its network's policy, and the chains that it jumps to.
  [[nodiscard]] std::string default_policies(const side& s) const {
    std::map<std::string, std::string> verdicts, bodies;
    for (const auto& [tap, nic] : filtered_) {
      const auto policy = policy_of(*nic.lan, s.outbound);
      if (policy == pb::TRAFFIC_ALLOW) verdicts[tap] = "accept";
      if (policy != pb::TRAFFIC_TENANT) continue;
      const auto chain = s.chain + "_" + nic.neighbours;
      verdicts[tap] = "jump " + chain;
      if (bodies.contains(chain)) continue;
      for (const auto& peer : peer_matches(s, nic.neighbours))
        bodies[chain] += line(peer + " accept");
    }
    std::string out;
    for (const auto& [chain, body] : bodies) out += format_chain(chain, body);
    return out + format_collection(
                     "map", s.chain + "_policy", "ifname : verdict", verdicts,
                     [](const auto& one) { return in_quotes(one.first) + " : " + one.second; });
  }

  /// Returns the sets of the ports that services lead to. Their connections come from whichever
  /// address the forwarding host has on its way to the LAN, so the ports are open to everyone.
  [[nodiscard]] std::string service_sets() const {
    std::array<std::set<std::string>, 2> open;  // IPv4, IPv6
    for (const auto& [service, selected] : all_.services())
      for (const auto* vm : selected)
        for (const bool is_6 : {false, true}) {
          const auto& address = address_of(vm->nics(0), is_6);
          if (!is_local(*vm) || address.empty() || !state::has_ip_version(*service, is_6)) continue;
          for (const auto& port : service->ports())
            open.at(is_6 ? 1 : 0)
                .insert(address + (port.udp() ? " . udp . " : " . tcp . ") +
                        std::to_string(port.guest()));
        }
    std::set<std::string> hosts;
    for (const auto& [address, node] : state::host_addresses(*all_.nodes))
      if (!address.is_6) hosts.insert(to_text(address));
    return format_set("hosts", "ipv4_addr", hosts) +
           format_set("served4", "ipv4_addr . inet_proto . inet_service", open[0]) +
           format_set("served6", "ipv6_addr . inet_proto . inet_service", open[1]);
  }

  std::string guest_chain(const side& s) {
    const auto limit = line("ct state new add @busy { " + s.own_link + " ct count over " +
                            std::to_string(here_.connections_max) + " } drop");
    // The forwarding host has applied the deny rules to the client's own address.
    const auto forwarded =
        line("ip saddr @hosts ip daddr . meta l4proto . th dport @served4 accept");
    const auto services = line("ip daddr . meta l4proto . th dport @served4 accept") +
                          line("ip6 daddr . meta l4proto . th dport @served6 accept");
    const auto denied = rules_of(s, true);
    const auto allowed = rules_of(s, false);
    return default_policies(s) + denied.chains + allowed.chains +
           format_chain(
               s.chain,
               line("ether type { arp, 0x8035 } accept") + line("ether type != { ip, ip6 } drop") +
                   line("ct state established,related accept") + s.essentials +
                   line("ip protocol igmp accept") +
                   line(s.own_link + " @arrivals " + tcp_continuation + " accept") +
                   (here_.supports_guest_limits ? limit : "") + (s.outbound ? "" : forwarded) +
                   denied.lines + (s.outbound ? "" : services) + allowed.lines +
                   line(s.own_link + " vmap @" + s.chain + "_policy") + line("drop"));
  }

  /// Conntrack has the priority -200. Programs on the host itself reach its VMs, as they do on
  /// routed networks; packets that the host routes have no socket, and so no user.
  std::string firewall_chains() {
    std::set<std::string> taps;
    for (const auto& [tap, nic] : filtered_) taps.insert(tap);
    return format_link_set("filtered", taps) + format_link_set("arrivals", here_.arrivals) +
           (here_.supports_guest_limits ? "  set busy { type ifname; size 65535; flags dynamic; }\n"
                                        : "") +
           service_sets() + guest_chain(outbound_side) + guest_chain(inbound_side) +
           R"(  chain leaving { type filter hook prerouting priority -150; policy accept;
    iifname @filtered goto from_guest
  }
  chain through { type filter hook forward priority -200; policy accept;
    oifname @filtered goto to_guest
  }
  chain from_host { type filter hook output priority -200; policy accept;
    ether type { ip, ip6 } meta skuid >= 0 accept
    oifname @filtered goto to_guest
  }
)";
  }

  const desired_state& all_;
  const host& here_;
  std::vector<std::shared_ptr<const pb::Rule>> unused_rules_, rules_;
  vm_selectors& selectors_;
  std::map<std::string, counted_set>& members_;
  // Keyed by tap:
  std::map<std::string, std::string> macs_;
  std::map<std::string, std::string> guards_;  // the rules of its chain
  std::map<std::string, filtered_nic> filtered_;
};

}  // namespace

bool is_guarded(const pb::Nic& nic, const pb::Network& lan) {
  return lan.firewall() || nic.has_lan();
}

std::string bridge_filter_for(const desired_state& all, const host& here,
                              const std::set<std::string>& on_vlans, vm_sets& sets) {
  return bridge_table{all, here, sets}.str(on_vlans);
}

void count_on_bridge(const pb::Vm& vm, const pb::Nic& nic, vm_sets& sets, int by) {
  const auto count = [&](const std::string& name, const std::string& element) {
    if (const auto set = sets.members.find(name); set != sets.members.end() && !element.empty())
      set->second.count(element, by);
  };
  if (nic.has_lan()) {
    count("assigned4", nic.address());
    count("assigned6", nic.address6());
    if (const auto address = parse_ip(nic.address6())) count("targets6", advert_target(*address));
  }
  sets.selectors.each_set_of(vm, nic, [&](const std::string& name) {
    count(name + "_4", nic.address());
    count(name + "_6", nic.address6());
    if (is_on_lan(nic)) count(name + "_mac", hex_encode(nic.mac(), ":"));
  });
}

}  // namespace blixard::network
