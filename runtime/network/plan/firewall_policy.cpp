#include "runtime/network/plan/firewall_policy.hpp"

#include <netinet/in.h>

#include <algorithm>

#include "messages/domain/identity.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/networks.hpp"
#include "messages/domain/vm_health.hpp"
#include "runtime/base/text/endpoint.hpp"
#include "runtime/base/text/ipv6.hpp"
#include "runtime/guard/shared/tap.hpp"
#include "runtime/network/plan/vm_selectors.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/rules/network/firewall_rules.hpp"
#include "runtime/state/rules/network/host_protection.hpp"
#include "runtime/state/rules/network/networks.hpp"
#include "runtime/state/rules/network/services.hpp"

namespace blixard::network {
namespace {

class policy_builder {
 public:
  policy_builder(const desired_state& all, const host& here, bool ipv6)
      : all_(all), here_(here), range6_(all.range6()) {
    out_.is_6 = ipv6;
    out_.sets.of = ipv6 ? vm_sets::family::ip6 : vm_sets::family::ip;
    out_.own_ports.insert(here.own_ports.begin(), here.own_ports.end());
    all.of<state::rule_table>().for_each(
        [&](const auto& i) { unused_rules_.push_back(i.message); });
  }

  firewall_policy run() {
    for (const auto& n : all_.networks) add_network(*n);
    all_.nodes->nodes.for_each([&](const state::node_usage& n) { add_host(*n.info); });
    for (const auto& service : all_.services()) add_service(service);
    all_.each_nearby_vm([this](const pb::Vm& vm) { add_protected_nics(vm); });
    add_lan_rules();
    std::ranges::sort(
        out_.rules, {}, [](const auto& w) -> const auto& { return w.rule->name(); });
    for (const auto& name : selectors_.names()) out_.sets.members[name];
    out_.sets.selectors = std::move(selectors_);
    auto& entered = out_.sets.members["entered"];
    for (const auto& address : out_.entered) entered.insert(address);
    all_.each_nearby_vm([this](const pb::Vm& vm) { add_ports(vm); });
    // A VM from an earlier release can forward the port that another publishes.
    std::erase_if(out_.forwarded, [this](const auto& forwarded) {
      const auto published = out_.published.find(forwarded.first);
      return published != out_.published.end() && published->second.first != forwarded.second.first;
    });
    if (all_.nodes->level >= host_protection_level) protect_hosts();
    return std::move(out_);
  }

 private:
  void add_network(const pb::Network& n) {
    if (is_lan(n) || here_.unavailable_networks.contains(n.name())) return;
    const auto subnet = out_.is_6 ? ipv6_for(range6_, *parse_subnet(n.subnet())) : n.subnet();
    out_.inside.insert(subnet);
    if (has_nat(n)) out_.natted.insert(subnet);
    const auto plan = state::address_plan::of(n);
    if (!out_.is_6) out_.gateways.insert(to_text(plan->gateway()));
    if (n.name() != default_network) return;
    for (const auto& [id, address] : node_addresses(*all_.nodes, *plan)) {
      const auto text = out_.is_6 ? ipv6_for(range6_, address) : to_text(address);
      out_.nodes.insert(text);
      if (id == here_.self) out_.self = text;
    }
  }

  void add_host(const pb::Node& n) {
    if (n.state() == pb::NODE_LEFT) return;  // its address may belong to any host
    const auto at = parse_endpoint(n.address());
    if (!at || !(out_.is_6 ? parse_ipv6(at->host).has_value() : parse_ipv4(at->host).has_value()))
      return;
    out_.members.emplace(at->host, at->port);
    out_.hosts.insert(at->host);
  }

  void protect_hosts() {
    out_.protects_hosts = true;
    out_.host_addresses = out_.gateways;
    const auto usual = std::ranges::find(all_.networks, default_network, &pb::Network::name);
    for (const auto& [address, node] : state::all_host_addresses(*all_.nodes, **usual))
      if (address.is_6 == out_.is_6) out_.host_addresses.insert(to_text(address));
    for (const auto& [address, port] : state::nfs_ports_of(*all_.nodes, here_.self))
      if (address.is_6 == out_.is_6) out_.nfs_ports.emplace(to_text(address), port);
  }

  /// Returns an empty string if the NIC has no address in this family, or its network is
  /// unavailable on this host.
  [[nodiscard]] std::string usable_address(const pb::Vm& vm, const pb::Nic& nic) const {
    if (here_.unavailable_networks.contains(nic.network()) ||
        (out_.is_6 && !is_on_lan(nic) && !has_ipv6(all_, vm)))
      return {};
    return address_of(nic, out_.is_6);
  }

  void add_service(const service_vms& all) {
    const auto& service = *all.service;
    if (!state::has_ip_version(service, out_.is_6) ||
        here_.not_floating.contains(service.address()))
      return;
    out_.has_services = true;
    if (!service.address().empty()) out_.floating.insert(service.address());
    for (const auto* vm : all.selected) {
      service_vms_.insert(vm->id());
      if (const auto at = usable_address(*vm, vm->nics(0)); !at.empty() && is_on_lan(vm->nics(0)))
        out_.lan_backends.insert(at);
    }
    std::vector<std::string> backends;
    for (const auto* vm : state::serving_vms(*all_.nodes, all.selected, out_.is_6))
      if (auto at = usable_address(*vm, vm->nics(0)); !at.empty())
        backends.push_back(std::move(at));
    for (const auto& port : service.ports())
      if (!service.address().empty() || !here_.taken.contains(host_port_of(port)))
        out_.services[{service.address(), host_port_of(port)}] = {
            static_cast<std::uint16_t>(port.guest()), backends};
  }

  /// Collects the NICs whose traffic this table filters, and their rules.
  void add_protected_nics(const pb::Vm& vm) {
    for (const auto& nic : vm.nics()) {
      const auto address = usable_address(vm, nic);
      if (address.empty() || is_on_lan(nic)) continue;
      const bool is_local = node_id{vm.node()} == here_.self;
      const bool is_entered =
          &nic == &vm.nics(0) && (!vm.spec().publish().empty() || service_vms_.contains(vm.id()));
      if (is_entered) out_.entered.insert(address);
      if (is_local) add_local_nic(vm, nic, address);
      if (!is_local && !is_entered) continue;
      std::erase_if(unused_rules_, [&](const auto& rule) {
        const bool applies = (is_local || (rule->deny() && !rule->outbound())) &&
                             state::is_protected(*rule, vm, nic);
        if (applies) add_rule(rule);
        return applies;
      });
    }
  }

  /// Adds the inbound deny rules that could apply to a VM on a LAN with a firewall.
  void add_lan_rules() {
    const auto lans = filtered_lans(all_, here_);
    for (const auto& rule : unused_rules_)
      if (rule->deny() && !rule->outbound() &&
          (rule->network().empty() ? !lans.empty() : lans.contains(rule->network())))
        add_rule(rule);
  }

  void add_local_nic(const pb::Vm& vm, const pb::Nic& nic, const std::string& address) {
    const auto tap = vm::tap_name(generated_mac_of(nic));
    const auto network = all_.network_of(nic);
    out_.slots[address] = tap;
    if (vm.nics_size() > 1) out_.sharing[vm.nics_size()].insert(tap);
    const auto outbound = policy_of(*network, true);
    out_.defaults[address] = {policy_of(*network, false), outbound,
                              selectors_.neighbours_of(vm, nic)};
    out_.filters_outbound = out_.filters_outbound || outbound != pb::TRAFFIC_ALLOW;
  }

  void add_rule(const std::shared_ptr<const pb::Rule>& rule) {
    const auto range = state::peer_prefix(*rule, range6_, out_.is_6);
    if (!range && !rule->from_addresses().empty()) return;
    out_.rules.push_back(
        {rule, selectors_.protected_by(*rule), range ? "" : selectors_.peers_of(*rule), range});
    out_.filters_outbound = out_.filters_outbound || rule->outbound();
  }

  void add_ports(const pb::Vm& vm) {
    const auto address = usable_address(vm, vm.nics(0));
    if (address.empty() || is_on_lan(vm.nics(0))) return;
    const auto add = [&](auto& to, std::uint32_t port, bool udp, std::uint32_t guest) {
      const host_port p{static_cast<std::uint16_t>(port), udp};
      if (!here_.taken.contains(p)) to.emplace(p, address_port{address, guest});
    };
    if (receives_traffic(vm))
      for (const auto& p : vm.spec().publish()) add(out_.published, p.host(), p.udp(), p.guest());
    if (node_id{vm.node()} != here_.self || out_.is_6) return;
    // The new ports of an oversized VM may be those of another VM on this node.
    for (const auto& p : vm.outgrown() ? vm.runs_as().ports() : vm.spec().ports())
      add(out_.forwarded, p.host(), false, p.guest());
  }

  const desired_state& all_;
  const host& here_;
  const std::string range6_;
  std::vector<std::shared_ptr<const pb::Rule>> unused_rules_;
  std::set<std::uint64_t> service_vms_;
  vm_selectors selectors_;
  firewall_policy out_;
};

/// `address` holds raw bytes, as in a flow.
std::string policy_address_text(const std::string& address) {
  return to_text(ip_from_bytes(address));
}

bool is_in(const std::vector<ip_range>& all, const std::string& address) {
  return std::ranges::any_of(all, [&](const auto& r) { return r.has(ip_from_bytes(address)); });
}

const char* protocol_name(const flow& f) {
  if (f.protocol == IPPROTO_TCP) return "tcp";
  if (f.protocol == IPPROTO_UDP) return "udp";
  return f.protocol == IPPROTO_ICMP || f.protocol == IPPROTO_ICMPV6 ? "icmp" : "other";
}

}  // namespace

std::set<std::string> filtered_lans(const desired_state& all, const host& here) {
  std::set<std::string> out;
  for (const auto& n : all.networks)
    if (is_lan(*n) && n->firewall() && !here.unavailable_networks.contains(n->name()))
      out.insert(n->name());
  return out;
}

firewall_policy firewall_policy_of(const desired_state& all, const host& here, bool ipv6) {
  return policy_builder{all, here, ipv6}.run();
}

// ---------------------------------------------------------------- flow_checker

flow_checker::flow_checker(const firewall_policy& by, std::set<std::string> own)
    : policy_(by), host_addresses_(std::move(own)) {
  for (const auto& one : by.inside) inside_.push_back(parse_prefix(one).value_or(ip_range{}));
  for (const auto& one : by.natted) natted_.push_back(parse_prefix(one).value_or(ip_range{}));
}

bool flow_checker::is_host_address(const std::string& address) const {
  return host_addresses_.contains(address) ||
         (address.size() == sizeof(ipv4) && address[0] == '\x7f');
}

/// Returns true if this host has forwarded its guest's connection to a port of another host.
bool flow_checker::is_for_other_host(const flow& f) const {
  return f.is_dnat() && !is_host_address(f.to) &&
         policy_.host_addresses.contains(policy_address_text(f.to)) &&
         policy_.slots.contains(policy_address_text(f.from));
}

/// Returns the VM endpoints to which the flow's destination port is mapped.
std::vector<address_port> flow_checker::mappings_of(const flow& f) const {
  const bool udp = f.protocol == IPPROTO_UDP;
  const auto to = policy_address_text(f.to);
  const bool is_floating = policy_.floating.contains(to);
  const bool is_for_node = (policy_.gateways.contains(to) && is_in(inside_, f.from) &&
                            (f.to_port == 53 || f.to_port == 67)) ||
                           (!udp && policy_.own_ports.contains(f.to_port));
  const bool is_served = is_floating
                             ? is_host_address(f.to) || is_in(inside_, f.from)
                             : (is_host_address(f.to) && !is_for_node) || is_for_other_host(f);
  if (!is_served || !(udp || f.protocol == IPPROTO_TCP)) return {};
  const host_port port{f.to_port, udp};
  std::vector<address_port> out;
  if (const auto it = policy_.services.find({is_floating ? to : "", port});
      it != policy_.services.end())
    for (const auto& backend : it->second.backends)
      out.emplace_back(backend, it->second.guest_port);
  if (is_floating || !out.empty()) return out;
  if (const auto it = policy_.forwarded.find(port);
      to == "127.0.0.1" && it != policy_.forwarded.end())
    return {it->second};
  if (const auto it = policy_.published.find(port); it != policy_.published.end())
    return {it->second};
  return {};
}

bool flow_checker::is_valid(const flow& f) const {
  const bool is_6 = f.from.size() != sizeof(ipv4);
  if (is_6 != policy_.is_6) return true;
  const auto to = policy_address_text(f.reply_from);
  const bool ends_inside = is_in(inside_, f.reply_from);
  const auto mappings = mappings_of(f);
  // An established TCP connection stays with the VM on which it started.
  const bool may_stay = f.is_dnat() && f.protocol == IPPROTO_TCP;
  const bool is_ours = f.is_dnat() && (ends_inside || policy_.lan_backends.contains(to)) &&
                       (is_host_address(f.to) || is_for_other_host(f) ||
                        policy_.floating.contains(policy_address_text(f.to)));
  if ((is_ours || !mappings.empty()) && !may_stay &&
      std::ranges::count(mappings, address_port{to, f.reply_from_port}) == 0)
    return false;
  if (!may_leave(f)) return false;
  if (is_host_address(f.from) || is_host_address(f.reply_from)) return true;
  const bool is_local = policy_.slots.contains(to);
  // Without source NAT to the host's address, replies would take another path or be lost.
  const bool needs_address =
      ends_inside ? f.is_dnat() && (!is_local || is_in(inside_, f.from)) : is_in(natted_, f.from);
  if (needs_address && f.reply_to == f.from) return false;
  return !is_local || may_arrive(f);
}

bool flow_checker::lacks_host_access(const flow& f) const {
  const auto from = policy_address_text(f.from);
  const auto to = policy_address_text(f.to);
  const std::string_view protocol = protocol_name(f);
  if (!policy_.protects_hosts || !policy_.slots.contains(from) || protocol == state::icmp ||
      (policy_.gateways.contains(to) && (f.to_port == 53 || f.to_port == 67)))
    return false;
  const bool is_protected =
      is_host_address(f.to)
          ? mappings_of(f).empty()
          : (policy_.nfs_ports.contains({to, f.to_port}) && !is_in(inside_, f.to)) ||
                (policy_.host_addresses.contains(to) && !policy_.floating.contains(to) &&
                 mappings_of(f).empty());
  return is_protected && std::ranges::none_of(policy_.rules, [&](const policy_rule& w) {
           return w.rule->host_access() && policy_.sets.members.at(w.own).contains(from) &&
                  w.peer_range->has(ip_from_bytes(f.to)) &&
                  state::matches_port(*w.rule, protocol, f.to_port);
         });
}

bool flow_checker::has_left(const flow& f, const std::set<std::string>& addresses) const {
  if ((f.from.size() != sizeof(ipv4)) != policy_.is_6 || f.is_dnat()) return false;
  const auto has_no_local_end = [&](const std::string& one, const std::string& other) {
    return addresses.contains(policy_address_text(one)) && !is_host_address(other) &&
           !policy_.slots.contains(policy_address_text(other));
  };
  return has_no_local_end(f.from, f.to) || has_no_local_end(f.to, f.from);
}

bool flow_checker::has_rule(const flow& f, bool outbound, bool is_deny) const {
  const auto own = policy_address_text(outbound ? f.from : f.reply_from);
  const auto peer = ip_from_bytes(outbound ? f.reply_from : f.from);
  const auto peer_text = to_text(peer);
  return std::ranges::any_of(policy_.rules, [&](const policy_rule& w) {
    return w.rule->outbound() == outbound && w.rule->deny() == is_deny &&
           policy_.sets.members.at(w.own).contains(own) &&
           (w.peer_range ? w.peer_range->has(peer)
                         : policy_.sets.members.at(w.peers).contains(peer_text)) &&
           state::matches_port(*w.rule, protocol_name(f), f.reply_from_port);
  });
}

/// Mirrors the `from_guest` chain.
bool flow_checker::may_leave(const flow& f) const {
  const auto usual = policy_.defaults.find(policy_address_text(f.from));
  if (!policy_.filters_outbound || usual == policy_.defaults.end()) return true;
  if (has_rule(f, true, true)) return false;
  const auto& [inbound, outbound, neighbours] = usual->second;
  return outbound == pb::TRAFFIC_ALLOW || has_rule(f, true, false) ||
         (outbound == pb::TRAFFIC_TENANT &&
          policy_.sets.members.at(neighbours).contains(policy_address_text(f.reply_from)));
}

/// Mirrors the `to_guest` chain.
bool flow_checker::may_arrive(const flow& f) const {
  const auto from = policy_address_text(f.from);
  const auto to = policy_address_text(f.reply_from);
  if (policy_.nodes.contains(from) && policy_.entered.contains(to)) return true;
  if (has_rule(f, false, true)) return false;
  const auto& [inbound, outbound, neighbours] = policy_.defaults.at(to);
  return f.is_dnat() || policy_.nodes.contains(from) || inbound == pb::TRAFFIC_ALLOW ||
         has_rule(f, false, false) ||
         (inbound == pb::TRAFFIC_TENANT && policy_.sets.members.at(neighbours).contains(from));
}

}  // namespace blixard::network
