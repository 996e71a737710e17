#include "runtime/state/rules/network/reach.hpp"

#include <algorithm>
#include <map>
#include <optional>
#include <utility>

#include "messages/domain/levels.hpp"
#include "messages/domain/networks.hpp"
#include "messages/domain/vm_health.hpp"
#include "runtime/base/text/endpoint.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/state/core/network_status.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/network/firewall_rules.hpp"
#include "runtime/state/rules/network/host_protection.hpp"
#include "runtime/state/rules/network/lans.hpp"
#include "runtime/state/rules/network/networks.hpp"
#include "runtime/state/rules/network/services.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

constexpr std::size_t explained_backends_max = 8;

/// One end of a connection: a VM's NIC, or an address outside the cluster.
struct connection_end {
  const pb::Vm* vm = nullptr;
  const pb::Nic* nic = nullptr;
  pb::Network network = {};
  std::optional<ip_address> address = {};  // on a LAN, possibly one that the guest has reported
  bool is_assigned = false;                // the nodes know that the address is the VM's

  [[nodiscard]] bool is_routed() const { return vm != nullptr && !is_lan(network); }
  [[nodiscard]] bool is_filtered() const { return vm != nullptr && has_firewall(network); }
  /// On one segment, the nodes recognise a VM by its MAC address.
  [[nodiscard]] bool shares_segment(const connection_end& other) const {
    return vm != nullptr && is_lan(network) && network.bridge() == other.network.bridge() &&
           network.vlan() == other.network.vlan();
  }
};

struct connection {
  connection_end from, to;
  std::uint32_t port = 0;
  bool is_forwarded = false;  // by a published port or a service
};

class reach_explainer {
 public:
  reach_explainer(const machine::tables& t, const pb::VmReach& q, const permissions& caller,
                  pb::Answer& out)
      : t_(t),
        q_(q),
        caller_(caller),
        lines_(*out.mutable_lines()),
        protocol_(q.protocol().empty() ? "tcp" : q.protocol()),
        range6_(network_of(t, default_network)->subnet6()),
        hosts_(all_host_addresses(t.vms_and_nodes.inventory(), *network_of(t, default_network))),
        is_6_(q.ipv6() || (q.to_address() + q.from_address()).find(':') != std::string::npos) {
    lines_.set_allowed(false);
  }

  void between_vms(const pb::Vm& from, const pb::Vm& to) {
    if (!is_up(from) || !is_up(to)) return;
    const auto [source, target] = pick_nics(from, to);
    lines_.set_allowed(explain({end_of(from, *source), end_of(to, *target), q_.port()}));
  }

  void to_address(const pb::Vm& from, const ip_address& address) {
    const auto network = network_with(t_, address);
    if ((!network || is_lan(*network)) && runs_with_user_mode_nat(from)) {
      add_line("node " + std::to_string(from.node()) +
               " runs with --network nat, which lets all traffic out");
      return lines_.set_allowed(true);
    }
    if (!is_up(from)) return;
    const auto nic =
        std::ranges::find(from.nics(), network ? network->name() : "", &pb::Nic::network);
    const auto source = end_of(from, nic == from.nics().end() ? from.nics(0) : *nic);
    if (const auto owner = owner_of(address))
      lines_.set_allowed((!is_visible(*owner) || is_up(*owner->vm)) &&
                         explain({source, *owner, q_.port()}));
    else if (!explain_fixed_rules(source, address) && !explain_forwarding(source, address))
      lines_.set_allowed(explain({source, {.address = address}, q_.port()}));
  }

  void from_address(const ip_address& address, const pb::Vm& to) {
    if (!is_up(to)) return;
    const auto owner = owner_of(address);
    const auto lan = std::ranges::find_if(to.nics(), is_on_lan);
    const auto entry = owner || is_on_lan(to.nics(0)) ? "" : published_as(to, q_.port());
    if (!entry.empty()) add_line("the client connects through " + entry);
    const auto& nic = !entry.empty() || lan == to.nics().end() ? to.nics(0) : *lan;
    lines_.set_allowed(explain({owner.value_or(connection_end{.address = address}), end_of(to, nic),
                                q_.port(), !entry.empty()}));
  }

 private:
  void add_line(const std::string& line) { lines_.add_lines(line); }
  bool deny(const std::string& line) {
    add_line(line);
    return false;
  }

  // ---------------------------------------------------------------- the ends

  [[nodiscard]] connection_end end_of(const pb::Vm& vm, const pb::Nic& nic) const {
    connection_end out{.vm = &vm,
                       .nic = &nic,
                       .network = network_or_bridge(t_, nic.network()).value_or(pb::Network{}),
                       .address = parse_ip(address_of(nic, is_6_))};
    out.is_assigned = out.address.has_value();
    for (const auto& text : vm.reported_addresses())
      if (const auto reported = parse_ip(text); !out.address && reported && reported->is_6 == is_6_)
        out.address = reported;
    return out;
  }

  /// Returns the NIC to which the cluster has assigned the address.
  [[nodiscard]] std::optional<connection_end> owner_of(const ip_address& address) const {
    const auto& book = t_.vms_and_nodes.by<address_book>();
    auto owner = book.lan_addresses().get(address);
    const auto four = static_cast<ipv4>(address.number);  // a routed IPv6 address ends with it
    if (const auto network = network_with(t_, {false, four}); network && !owner)
      owner = book.addresses(network->name()).get(four);
    if (const auto vm = t_.vms_and_nodes.vm(owner))
      for (const auto& nic : vm->nics())
        if (address_of(nic, is_6_) == to_text(address)) return end_of(*vm, nic);
    return std::nullopt;
  }

  /// Picks one NIC of each VM: preferably a pair on the same network, and then routed ones.
  static std::pair<const pb::Nic*, const pb::Nic*> pick_nics(const pb::Vm& from, const pb::Vm& to) {
    std::pair out{&from.nics(0), &to.nics(0)};
    int best = -1;
    for (const auto& source : from.nics())
      for (const auto& target : to.nics()) {
        const int score = (source.network() == target.network() ? 2 : 0) +
                          (is_on_lan(source) || is_on_lan(target) ? 0 : 1);
        if (score > std::exchange(best, std::max(best, score))) out = {&source, &target};
      }
    return out;
  }

  [[nodiscard]] bool is_visible(const connection_end& end) const {
    return end.vm != nullptr && caller_.sees(end.vm->spec().tenant());
  }

  [[nodiscard]] std::string network_text(const connection_end& end) const {
    return is_visible(end) ? network_label(end.network.name()) : "another tenant's network";
  }

  [[nodiscard]] std::string destination_text(const connection& c) const {
    if (!is_visible(c.to) && c.is_forwarded) return "a VM of another tenant";
    const auto address = c.to.address ? to_text(*c.to.address) : "address assigned by the LAN";
    return (is_visible(c.to) ? c.to.vm->spec().name() + " (" + address + ")" : address) +
           (c.port == 0 ? "" : ", " + protocol_ + " port " + std::to_string(c.port));
  }

  // ---------------------------------------------------------------- published ports and services

  [[nodiscard]] bool has_protocol(const pb::PublishedPort& port) const {
    return protocol_ == (port.udp() ? udp : tcp);
  }

  [[nodiscard]] const pb::Service* service_to(const pb::Vm& vm, std::uint32_t guest_port) const {
    const pb::Service* out = nullptr;
    std::get<service_table>(t_.all).items().for_each([&](const service_table::item& i) {
      if (out != nullptr || !is_selected(*i.message, vm) || !has_ip_version(*i.message, is_6_))
        return;
      for (const auto& port : i.message->ports())
        if (has_protocol(port) && port.guest() == guest_port) out = i.message.get();
    });
    return out;
  }

  /// Describes the published port or the service that leads to this port of the VM, if any.
  [[nodiscard]] std::string published_as(const pb::Vm& vm, std::uint32_t guest_port) const {
    for (const auto& port : vm.spec().publish())
      if (has_protocol(port) && port.guest() == guest_port && receives_traffic(vm))
        return "the published port " + std::to_string(port.host());
    const auto* service = service_to(vm, guest_port);
    return service == nullptr ? "" : "service " + quote(service->name());
  }

  /// Returns the node whose host has the address, as seen from `source`, or 0.
  [[nodiscard]] node_id host_with(const ip_address& address, const connection_end& source) const {
    const auto plan = source.is_routed() ? address_plan::of(source.network) : std::nullopt;
    if (plan && address == ip_address{false, plan->gateway()}) return node_id{source.vm->node()};
    const auto found = hosts_.find(address);
    return found == hosts_.end() ? node_id{} : found->second;
  }

  [[nodiscard]] std::optional<ip_address> host_address(node_id id) const {
    const auto node = t_.vms_and_nodes.node(id);
    const auto where = parse_endpoint(node ? node->address() : "");
    const auto address = where ? parse_ip(where->host) : std::nullopt;
    return address && address->is_6 == is_6_ ? address : std::nullopt;
  }

  /// Explains a connection to a service or a published port. Returns false if it is to neither.
  bool explain_forwarding(const connection_end& source, const ip_address& address) {
    pb::PublishedPort wanted;
    wanted.set_host(q_.port());
    wanted.set_udp(protocol_ == udp);
    const pb::Service* service = nullptr;
    if (const auto lan = network_with(t_, address))
      for (const auto* one : services_on(t_, lan->name()))
        if (one->address() == to_text(address)) service = one;
    const auto host = host_with(address, source);
    const bool is_host = host && service == nullptr;
    if (is_host) service = service_with_host_port(t_, wanted);
    const auto vm = t_.vms_and_nodes.vm(
        is_host ? t_.vms_and_nodes.by<address_book>().publisher_of(wanted) : vm_id{});
    if (!has_protocol(wanted) || (service == nullptr && !vm)) return false;
    const bool is_other_host = is_host && source.is_routed() && host != node_id{source.vm->node()};
    const bool protects_hosts = t_.level() >= host_protection_level;
    const bool has_host_access =
        is_other_host &&
        matching_rule(true, false, {source, {.address = address}, q_.port()}, true) != nullptr;
    const auto& ports = service != nullptr ? service->ports() : vm->spec().publish();
    const auto port = std::ranges::find_if(
        ports, [&](const auto& p) { return has_protocol(p) && p.host() == q_.port(); });
    auto targets = service != nullptr ? selected_vms(t_, *service) : std::vector{vm.get()};
    targets = serving_vms(t_.vms_and_nodes.inventory(), targets, is_6_);
    if (port == ports.end() || targets.empty()) {
      add_line("no running, healthy VM serves that port");
      return true;
    }
    // Only a VM's own host forwards its packets with their source address.
    const bool is_direct =
        source.is_routed() && (!is_other_host || (protects_hosts && !has_host_access));
    if (!is_direct && !passes(true, {source, {.address = address}, q_.port()})) return true;
    auto client = is_direct ? source : seen_on_lan(source);
    if (!client.is_assigned) client = {.address = client.address};  // routing hides its MAC address
    targets.resize(std::min(targets.size(), explained_backends_max));
    bool allowed = true;
    for (const auto* target : targets) {
      const connection c{client, end_of(*target, target->nics(0)), port->guest(), true};
      allowed = (!is_direct || passes(true, c)) && passes(false, c) && allowed;
    }
    lines_.set_allowed(allowed);
    return true;
  }

  // ---------------------------------------------------------------- rules and policies

  /// Returns the source as the LAN sees it.
  connection_end seen_on_lan(const connection_end& source) {
    if (!source.is_routed() || !has_nat(source.network)) return source;
    const auto host = host_address(node_id{source.vm->node()});
    add_line("on the LAN, the traffic has the address of node " +
             std::to_string(source.vm->node()) + (host ? ", " + to_text(*host) : ""));
    return {.address = host};
  }

  /// Returns true if the node of `own` can tell that the traffic is that of the VM `peer`.
  static bool is_recognised(const connection_end& peer, const connection_end& own) {
    return peer.vm != nullptr && (peer.is_assigned || peer.shares_segment(own));
  }

  /// Returns the first matching rule with that action, or null.
  [[nodiscard]] const pb::Rule* matching_rule(bool outbound, bool is_deny, const connection& c,
                                              bool needs_host_access = false) const {
    const auto& own = outbound ? c.from : c.to;
    const auto& peer = outbound ? c.to : c.from;
    const auto has_peer = [&](const pb::Rule& rule) {
      if (rule.from_addresses().empty())
        return is_recognised(peer, own) && is_peer(rule, *peer.vm, *peer.nic);
      const auto prefix = peer_prefix(rule, range6_, is_6_);
      return prefix && (peer.address ? prefix->has(*peer.address) : prefix_length(*prefix) == 0);
    };
    const pb::Rule* out = nullptr;
    std::get<rule_table>(t_.all).items().for_each([&](const rule_table::item& i) {
      const auto& rule = *i.message;
      if (out == nullptr && rule.outbound() == outbound && rule.deny() == is_deny &&
          (rule.host_access() || !needs_host_access) && is_protected(rule, *own.vm, *own.nic) &&
          matches_port(rule, protocol_, c.port) && has_peer(rule))
        out = &rule;
    });
    return out;
  }

  [[nodiscard]] std::string rule_text(const pb::Rule& rule) const {
    const std::string kind = rule.outbound() ? "outbound " : "";
    return caller_.sees(rule.to_tenant()) ? kind + rule_label(rule.name())
                                          : "a rule of another tenant";
  }

  bool passes_deny_rules(bool outbound, const connection& c) {
    const auto* rule = matching_rule(outbound, true, c);
    return rule == nullptr || deny(rule_text(*rule) + " denies traffic to " + destination_text(c));
  }

  bool passes_policy(bool outbound, const connection& c) {
    const auto& own = outbound ? c.from : c.to;
    const auto& peer = outbound ? c.to : c.from;
    const auto policy = policy_of(own.network, outbound);
    const auto traffic = "traffic to " + destination_text(c);
    const auto by_policy = std::string{"the "} + (outbound ? "outbound" : "inbound") +
                           " policy of " + network_text(own) + " is " + policy_name(policy);
    const bool is_vm = is_recognised(peer, own);
    const bool same_tenant = is_vm && peer.vm->spec().tenant() == own.vm->spec().tenant();
    const bool is_neighbour = same_tenant && peer.network.name() == own.network.name();
    if (policy == pb::TRAFFIC_ALLOW || (policy == pb::TRAFFIC_TENANT && is_neighbour)) {
      if (!outbound)
        add_line(traffic + " is allowed: " +
                 (policy == pb::TRAFFIC_ALLOW
                      ? by_policy
                      : "VMs of one tenant on one network reach each other"));
      return true;
    }
    const bool is_usual = !outbound && policy == pb::TRAFFIC_TENANT && is_vm;
    return deny(std::string{"no "} + (outbound ? "outbound " : "") + "rule allows " + traffic +
                ": " +
                (!is_usual     ? by_policy
                 : same_tenant ? "it is on another network"
                               : "it belongs to another tenant") +
                "; see `help rule create`");
  }

  /// Checks one side of the connection: outbound at its source, or inbound at its destination.
  bool passes(bool outbound, const connection& c) {
    const auto& own = outbound ? c.from : c.to;
    if (own.vm != nullptr && !own.is_filtered() && !outbound)
      add_line("the firewall of " + network_text(own) +
               " is off, so the LAN decides whether traffic reaches " + destination_text(c));
    if (!own.is_filtered()) return true;
    const bool is_open = !outbound && !own.is_routed() && own.nic == &own.vm->nics(0) &&
                         own.is_assigned && service_to(*own.vm, c.port) != nullptr;
    const bool is_exempt = is_open && !c.is_forwarded && !is_6_ && c.from.address &&
                           host_addresses(t_.vms_and_nodes.inventory()).contains(*c.from.address);
    if (!is_exempt && !passes_deny_rules(outbound, c)) return false;
    if (is_open || (!outbound && c.is_forwarded)) {
      add_line("traffic to " + destination_text(c) + " is allowed: the port is published");
      return true;
    }
    const auto* rule = matching_rule(outbound, false, c);
    if (rule != nullptr) add_line(rule_text(*rule) + " allows traffic to " + destination_text(c));
    return rule != nullptr || passes_policy(outbound, c);
  }

  /// Returns true if the destination is a host, or an NFS server of the source's host.
  [[nodiscard]] bool needs_host_access(const connection& c) const {
    return t_.level() >= host_protection_level && c.from.is_routed() && !c.to.is_routed() &&
           c.to.address && protocol_ != icmp &&
           (host_with(*c.to.address, c.from) ||
            nfs_ports_of(t_.vms_and_nodes.inventory(), node_id{c.from.vm->node()})
                .contains({*c.to.address, c.port}));
  }

  bool passes_host_protection(const connection& c) {
    if (!needs_host_access(c)) return true;
    if (const auto* rule = matching_rule(true, false, c, true)) {
      add_line(rule_text(*rule) + " makes an exception with --host-access");
      return true;
    }
    add_line(host_with(*c.to.address, c.from)
                 ? "by default, guests reach the hosts only for DHCP, DNS, ping and published ports"
                 : "by default, guests cannot reach an NFS server that their host has mounted");
    return deny("an admin of all tenants can allow it: `rule create NAME --tenant " +
                c.from.vm->spec().tenant() + " --outbound --host-access --to-address " +
                to_text(*c.to.address) + " --port " + std::to_string(c.port) + "/" + protocol_ +
                "`");
  }

  // ---------------------------------------------------------------- the path

  bool explain(connection c) {
    if (!is_link_up(c.from) || !is_link_up(c.to) || !are_connected(c) || !passes(true, c) ||
        !passes_host_protection(c))
      return false;
    if (c.to.vm == nullptr) return explain_outside(c);
    if (c.from.is_routed() && !c.to.is_routed()) {
      if (c.to.is_filtered() && c.to.is_assigned && !passes_deny_rules(false, c)) return false;
      c.from = seen_on_lan(c.from);
    }
    if (!passes(false, c)) return false;
    if (!c.from.is_routed() && c.to.is_routed() && !c.is_forwarded)
      add_line("the port is not published, so the client needs a route to " + network_text(c.to) +
               " through a host");
    if (c.from.vm != nullptr && c.from.vm->node() != c.to.vm->node())
      add_node_problems(c.from.vm->node());
    add_node_problems(c.to.vm->node());
    if (protocol_ == tcp && c.port != 0 && c.to.is_routed() && !is_6_ && q_.to_address().empty())
      lines_.set_listener(c.to.nic->address());
    else
      add_line(
          "if the guest does not answer, it is not listening on that address, or its own firewall "
          "blocks the traffic");
    return true;
  }

  /// Explains a connection of a routed VM that no rule can change. Returns false for any other.
  bool explain_fixed_rules(const connection_end& source, const ip_address& address) {
    constexpr std::uint32_t dns_port = 53;
    constexpr std::uint32_t dhcp_port = 67;
    if (!source.is_routed()) return false;
    const auto plan = address_plan::of(source.network);
    const auto node = t_.vms_and_nodes.node(host_with(address, source));
    const auto where = parse_endpoint(node ? node->address() : "");
    const bool is_dhcp = protocol_ == udp && q_.port() == dhcp_port;
    if (plan && address == ip_address{false, plan->gateway()} &&
        (q_.port() == dns_port || is_dhcp)) {
      add_line(is_dhcp ? "the node's DHCP is always allowed" : "the node's DNS is always allowed");
      lines_.set_allowed(true);
    } else if (protocol_ == udp && q_.port() == overlay_port) {
      add_line("VMs cannot send to udp port 4789, which the tunnel between hosts uses");
    } else if (protocol_ == tcp && where && where->port == q_.port()) {
      add_line("VMs cannot reach the nodes' ports");
    } else {
      return false;
    }
    return true;
  }

  bool explain_outside(const connection& c) {
    const auto& address = *c.to.address;
    if (parse_prefix("169.254.0.0/16")->has(address))
      return deny("VMs cannot reach cloud metadata addresses");
    if (const auto network = network_with(t_, address);
        network && !is_lan(*network) && !host_with(address, c.from))
      return deny("no VM has the address " + to_text(address));
    add_line("the firewall lets traffic to " + destination_text(c) + " out");
    if (c.from.is_routed() && !has_nat(c.from.network))
      add_line(network_label(c.from.network.name()) + " has no NAT, so replies need a route to it");
    add_node_problems(c.from.vm->node());
    return true;
  }

  [[nodiscard]] bool runs_with_user_mode_nat(const pb::Vm& vm) const {
    const auto node = t_.vms_and_nodes.node(node_id{vm.node()});
    return node && node->network() == user_mode_network && vm.phase() == pb::PHASE_RUNNING &&
           !vm.nics().empty();
  }

  bool is_up(const pb::Vm& vm) {
    const auto node = t_.vms_and_nodes.node(node_id{vm.node()});
    const auto name = "VM " + quote(vm.spec().name());
    if (vm.phase() != pb::PHASE_RUNNING)
      return deny(name + " is " + std::string{phase_name(vm.phase())});
    if (!node || reach_of(*node).who == pb::Node::REACH_NONE)
      return deny(name + " is on node " + std::to_string(vm.node()) +
                  ", whose VMs do not reach each other: see `node show " +
                  std::to_string(vm.node()) + "`");
    return !vm.nics().empty() || deny(name + " has no NIC");
  }

  bool is_link_up(const connection_end& end) {
    const auto node = end.vm != nullptr ? t_.vms_and_nodes.node(node_id{end.vm->node()}) : nullptr;
    if (!node) return true;
    if (is_disconnected(*end.vm, *end.nic))
      return deny("the NIC on " + network_text(end) + " is disconnected");
    const auto on_node = "on node " + std::to_string(node->id());
    if (is_6_ && end.is_routed() && !reach_of(*node).has_ipv6)
      return deny("VMs " + on_node + " have no IPv6");
    const auto& down = node->lans().down();
    const auto link = std::ranges::find(down, end.nic->network(), &pb::DownLink::network);
    return link == down.end() ||
           deny(network_text(end) + " is down " + on_node + ": " + link->why());
  }

  void add_node_problems(std::uint64_t id) {
    const auto node = t_.vms_and_nodes.node(node_id{id});
    const auto problems = node ? problems_of(*node) : std::vector<std::string>{};
    if (!problems.empty()) add_line("on node " + std::to_string(id) + ": " + joined(problems));
  }

  bool are_connected(const connection& c) {
    if (!c.from.is_routed() || !c.to.is_routed() || c.from.vm->node() == c.to.vm->node())
      return true;
    for (const auto* end : {&c.from, &c.to}) {
      const auto node = t_.vms_and_nodes.node(node_id{end->vm->node()});
      if (!node || reach_of(*node).who != pb::Node::REACH_HERE) continue;
      const auto id = std::to_string(node->id());
      return deny(
          (is_visible(*end) ? "VM " + quote(end->vm->spec().name()) : "the VM") + " is on node " +
          id + ", whose VMs have no connection to VMs on other nodes: see `node show " + id + "`");
    }
    return true;
  }

  const machine::tables& t_;
  const pb::VmReach& q_;
  const permissions& caller_;
  pb::TextLines& lines_;
  const std::string protocol_;
  const std::string range6_;  // the cluster's IPv6 range
  const std::map<ip_address, node_id> hosts_;
  const bool is_6_;
};

}  // namespace

void explain_reach(const machine::tables& t, const pb::VmReach& q, const permissions& caller,
                   pb::Answer& out) {
  const auto tenant = tenant_or_default(q.tenant());
  const auto vm = t.vms_and_nodes.vm(tenant, q.name());
  if (!vm) return no_such_vm(out, tenant, q.name());
  if (const auto& text = q.from_address().empty() ? q.to_address() : q.from_address();
      !text.empty()) {
    const auto address = parse_ip(text);
    if (!address || (q.ipv6() && !address->is_6) ||
        !(q.from_address().empty() || q.to_address().empty()))
      return refuse(out, errc::invalid_argument, quote(text) + " is not a valid address here");
    reach_explainer explainer{t, q, caller, out};
    return q.from_address().empty() ? explainer.to_address(*vm, *address)
                                    : explainer.from_address(*address, *vm);
  }
  const auto other = q.to_tenant().empty() ? tenant : std::string_view{q.to_tenant()};
  const auto to = t.vms_and_nodes.vm(other, q.to());
  if (!to) return no_such_vm(out, other, q.to());
  reach_explainer{t, q, caller, out}.between_vms(*vm, *to);
}

}  // namespace blixard::state
