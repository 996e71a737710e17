#include "runtime/network/plan/plan.hpp"

#include <array>
#include <optional>

#include "messages/domain/identity.hpp"
#include "messages/domain/networks.hpp"
#include "messages/domain/vm_health.hpp"
#include "messages/domain/vm_incoming.hpp"
#include "runtime/base/text/endpoint.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/ipv6.hpp"
#include "runtime/guard/shared/tap.hpp"
#include "runtime/network/plan/bridge_filter.hpp"
#include "runtime/state/rules/network/networks.hpp"
#include "runtime/state/rules/network/services.hpp"

namespace blixard::network {
namespace {

/// The lowest priority, so that every other route takes precedence.
constexpr const char* last_metric = " metric 4294967295";

std::string mac_text(ipv4 address) { return hex_encode(state::mac_of(address), ":"); }

void add_sets(const vm_sets& sets, ruleset& to) {
  constexpr std::array tables{"ip blixard ", "ip6 blixard ", "bridge blixard "};
  for (const auto& [name, members] : sets.members)
    to.sets[tables.at(static_cast<std::size_t>(sets.of)) + name] = members;
}

class layout_builder {
 public:
  layout_builder(const desired_state& all, const host& here) : all_(all), here_(here) {
    for (const auto& n : all.networks) {
      if (n->name() != default_network) continue;
      nodes_ = node_addresses(*all.nodes, *state::address_plan::of(*n));
      range6_ = n->subnet6();
    }
  }

  plan run() {
    const auto self = nodes_.find(here_.self);
    if (self == nodes_.end()) return {};  // the node is not a member yet
    out_.policies.push_back(firewall_policy_of(all_, here_, false));
    if (here_.has_ipv6 && !range6_.empty())
      out_.policies.push_back(firewall_policy_of(all_, here_, true));
    for (const auto& side : out_.policies) out_.filter += filter_for(side, here_);
    describe_context();
    own_address_ = to_text(self->second);
    if (here_.has_ipv6) own_address6_ = ipv6_for(range6_, self->second);
    out_.has_ipv6 = !own_address6_.empty();
    out_.has_overlay = !here_.has_tunnel;
    if (is_available(default_network)) {
      const std::string link = main_link(here_);
      add("2 " + own_address_, {.make = "address replace " + own_address_ + "/32 dev " + link,
                                .remove = "address del " + own_address_ + "/32 dev " + link,
                                .link = link});
      if (!own_address6_.empty())
        add("2 " + own_address6_,
            {.make = "address replace " + own_address6_ + "/128 dev " + link + " nodad",
             .remove = "address del " + own_address6_ + "/128 dev " + link,
             .link = link});
      for (const auto& [id, address] : nodes_) add_peer(id, address);
      if (!own_address6_.empty()) add_unreachable(range6_);
    }
    const auto mtu = " mtu " + std::to_string(here_.mtu) + " up";
    if (here_.has_tunnel)
      add("1 " + std::string{tunnel_link},
          {.make = "link set dev " + std::string{tunnel_link} + mtu, .link = tunnel_link});
    if (out_.has_overlay)
      add("1 " + std::string{overlay}, {.make = "link set dev " + std::string{overlay} +
                                                " address " + mac_text(self->second) + mtu,
                                        .link = overlay});
    for (const auto& n : all_.networks)
      if (!is_lan(*n) && is_available(n->name())) add_unreachable(n->subnet());
    all_.each_nearby_vm([this](const pb::Vm& vm) { add_vm(vm); });
    for (const auto& service : all_.services()) add_service(service);
    out_.forwards = out_.forwards || !out_.taps.empty();
    out_.bridge_filter = bridge_filter_for(all_, here_, on_vlans_, out_.bridge_sets);
    return std::move(out_);
  }

 private:
  void add(const std::string& name, step s) { out_.steps.emplace(name, std::move(s)); }
  [[nodiscard]] bool is_available(std::string_view network) const {
    return !here_.unavailable_networks.contains(std::string{network});
  }
  void route(const std::string& address, const std::string& next_hop) {
    out_.routes.insert(out_.context.route(address, next_hop));
  }
  void describe_context() {
    auto& context = out_.context;
    context.self = here_.self;
    context.unavailable_networks = here_.unavailable_networks;
    context.filtered_lans = filtered_lans(all_, here_);
    for (const auto& n : all_.nodes->nodes)
      if (state::reach_of(*n.info).has_ipv6) context.with_ipv6.insert(n.id);
  }
  /// Returns true if the node is reachable by IPv6.
  [[nodiscard]] bool is_reachable_by_ipv6(node_id id) const {
    const state::node_reach both{.who = pb::Node::REACH_ALL, .has_ipv6 = true};
    return !own_address6_.empty() && state::reach_of(*all_.nodes->find(id)->info) == both;
  }
  /// Adds an unreachable route, so that packets for unused addresses in the subnet do not leave
  /// through the default route.
  void add_unreachable(const std::string& subnet) {
    out_.routes.insert("route replace unreachable " + subnet + last_metric + " proto " +
                       std::to_string(route_protocol));
    add("6 " + subnet, rule_for(subnet));
  }

  /// Returns the address at which other hosts reach the node, or an empty string if the node is not
  /// part of the routed network.
  [[nodiscard]] std::string host_address_of(node_id id) const {
    const auto* n = all_.nodes->find(id);
    if (n == nullptr || n->info->state() == pb::NODE_LEFT ||
        state::reach_of(*n->info).who != pb::Node::REACH_ALL)
      return {};
    const auto where = parse_endpoint(n->info->address());
    return where ? where->host : std::string{};
  }

  void add_peer(node_id id, ipv4 address) {
    const auto at = id == here_.self || here_.address.empty() ? std::string{} : host_address_of(id);
    const bool other_family =
        (at.find(':') == std::string::npos) != (here_.address.find(':') == std::string::npos);
    if (at.empty() || other_family) return;
    if (const auto& key = all_.nodes->find(id)->info->tunnel_key();
        here_.has_tunnel && key.size() == tunnel_key_bytes)
      return add_tunnel_peer(id, key, address, at);
    out_.has_overlay = true;
    out_.software_checksums = out_.software_checksums || all_.nodes->find(id)->info->relayed();
    const auto mac = mac_text(address);
    const std::string dev = std::string{" dev "} + overlay;
    const auto address6 = is_reachable_by_ipv6(id) ? ipv6_for(range6_, address) : std::string{};
    peers_[id] = {.next_hop = " via " + to_text(address) + dev + " onlink",
                  .next_hop6 = address6.empty() ? "" : " via " + address6 + dev + " onlink"};
    add("3 " + mac, {.make = "fdb replace " + mac + dev + " dst " + at,
                     .remove = "fdb del " + mac + dev,
                     .link = overlay,
                     .bridge = true});
    for (const auto& one : {to_text(address), address6}) {
      if (one.empty()) continue;
      add("3 " + one, {.make = "neigh replace " + one + " lladdr " + mac + dev + " nud permanent",
                       .remove = "neigh del " + one + dev,
                       .link = overlay});
      route(one, dev);
    }
  }

  void add_tunnel_peer(node_id id, const std::string& key, ipv4 address, const std::string& at) {
    const std::string next_hop = std::string{" dev "} + tunnel_link;
    auto& end = out_.tunnel_peers[key];
    end.at = to_string(endpoint{at, tunnel_port});
    end.addresses.insert(to_text(address) + "/32");
    peers_[id] = {.next_hop = next_hop,
                  .next_hop6 = is_reachable_by_ipv6(id) ? next_hop : "",
                  .tunnel_key = key};
    route(to_text(address), next_hop);
    if (!is_reachable_by_ipv6(id)) return;
    end.addresses.insert(ipv6_for(range6_, address) + "/128");
    route(ipv6_for(range6_, address), next_hop);
  }

  void add_vm(const pb::Vm& vm) {
    for (const auto& nic : vm.nics()) add_nic(vm, nic);
    out_.forwards = out_.forwards || !vm.spec().publish().empty();
    if (!vm.spec().publish().empty() && !is_on_lan(vm.nics(0))) add_localhost_link(vm);
    if (!receives_traffic(vm)) return;
    for (const auto& p : vm.spec().publish())
      if (!here_.taken.contains({static_cast<std::uint16_t>(p.host()), p.udp()}))
        out_.published[(p.udp() ? "udp " : "tcp ") + std::to_string(p.host())] =
            vm.nics(0).address() + " on " + std::to_string(vm.node());
  }

  void add_service(const service_vms& all) {
    out_.forwards = true;
    auto& text = out_.published[all.service->key()];
    for (const auto& port : all.service->ports()) text += port.SerializeAsString();
    for (const auto* vm : all.selected) {
      if (all.service->address().empty() && !is_on_lan(vm->nics(0))) add_localhost_link(*vm);
      if (state::is_ready_to_serve(*vm))
        text += " " + std::to_string(vm->id()) + " on " + std::to_string(vm->node());
    }
  }

  /// Records the interface through which 127.0.0.1 reaches the VM. A published port is open on all
  /// host addresses, including localhost.
  void add_localhost_link(const pb::Vm& vm) {
    if (node_id{vm.node()} == here_.self)
      out_.from_localhost.insert(vm::tap_name(generated_mac_of(vm.nics(0))));
    else if (const auto peer = peers_.find(node_id{vm.node()}); peer != peers_.end())
      out_.from_localhost.insert(peer->second.tunnel_key.empty() ? overlay : tunnel_link);
  }

  void add_nic(const pb::Vm& vm, const pb::Nic& nic) {
    const bool runs_here = node_id{vm.node()} == here_.self;
    // For an incoming live migration, the tap is created in advance. The routes change only at the
    // handover.
    if (!runs_here && !is_migrating_to(vm, here_.self)) return;
    if (!runs_here) out_.incoming_taps.insert(vm::tap_name(generated_mac_of(nic)));
    const auto network = all_.network_of(nic);
    if (network->name().empty()) return;
    if (is_disconnected(vm, nic) || (!is_lan(*network) && !is_available(nic.network())))
      add_disconnected(nic);
    else if (is_lan(*network))
      add_bridged(vm, nic, *network);
    else
      add_tap(vm, nic, *network);
  }

  /// Keeps the tap, because the VM has it open, but disconnects it.
  void add_disconnected(const pb::Nic& nic) {
    const auto tap = vm::tap_name(generated_mac_of(nic));
    out_.taps.insert(tap);
    add("1 " + tap, {.make = "link set dev " + tap + " down", .link = tap});
    add("2 " + tap, {.make = "address flush dev " + tap, .link = tap});
  }

  /// Adds the tap to the plan and returns the start of its `link set` command.
  std::string set_tap(const std::string& tap, const pb::Vm& vm) {
    out_.taps.insert(tap);
    return "link set dev " + tap + " alias " + vm.spec().tenant() + "/" + vm.spec().name();
  }

  /// Attaches the tap to a bridge. A bridge adopts the lowest MTU and MAC address of its ports, so
  /// the tap's values are chosen to change neither. A missing bridge may appear later.
  void add_bridged(const pb::Vm& vm, const pb::Nic& nic, const pb::Network& network) {
    const vlan lan{network.bridge(), network.vlan()};
    const auto tap = vm::tap_name(generated_mac_of(nic));
    if (is_guarded(nic, network)) out_.guarded_taps.insert(tap);
    const auto set = set_tap(tap, vm) + " address fe:ff:ff:ff:ff:ff";  // the highest unicast one
    if (network.firewall() && !here_.has_bridge_firewall)
      return add("1 " + tap, {.make = set + " down", .link = tap, .master = {}});
    const auto known = here_.bridges.find(lan.parent);
    if (known == here_.bridges.end())
      return add("1 " + tap, {.make = set + " up", .link = tap, .master = {}});
    const auto mtu = " mtu " + std::to_string(known->second);
    if (lan.number != 0) {
      add_vlan(lan, mtu);
      on_vlans_.insert({tap, lan.link()});
    }
    const auto master = lan.number == 0 ? lan.parent : lan.bridge();
    add("1 " + tap,
        {.make = set + mtu + " master " + master + " up", .link = tap, .master = master});
  }

  void add_vlan(const vlan& lan, const std::string& mtu) {
    const auto begin = [&](const std::string& link) { return "link set dev " + link + mtu; };
    out_.vlans.insert(lan);
    add("1 " + lan.bridge(), {.make = begin(lan.bridge()) + " up", .link = lan.bridge()});
    add("1 " + lan.link(), {.make = begin(lan.link()) + " master " + lan.bridge() + " up",
                            .link = lan.link(),
                            .master = lan.bridge()});
  }

  void add_tap(const pb::Vm& vm, const pb::Nic& nic, const pb::Network& network) {
    const auto tap = vm::tap_name(generated_mac_of(nic));
    const auto set = set_tap(tap, vm);
    const auto plan = state::address_plan::of(network);
    if (!plan) return;
    if (!vm.spec().ports().empty() && &nic == &vm.nics(0)) out_.from_localhost.insert(tap);
    const auto gateway = to_text(plan->gateway());
    add("1 " + tap, {.make = set + " mtu " + std::to_string(here_.mtu) + " address " +
                             hex_encode(gateway_mac, ":") + " up",
                     .link = tap});
    add("2 " + tap, {.make = "address replace " + gateway + "/32 dev " + tap, .link = tap});
    if (own_address6_.empty() || nic.address6().empty()) return;
    add("2 6 " + tap, {.make = "address replace fe80::1/64 dev " + tap + " nodad", .link = tap});
  }

  const desired_state& all_;
  const host& here_;
  std::map<node_id, ipv4> nodes_;
  std::set<std::string> on_vlans_;  // ports of the node's VLAN bridges
  std::string range6_;              // the cluster's IPv6 range
  plan out_;
  std::map<node_id, route_peer>& peers_ = out_.context.peers;
  std::string& own_address_ = out_.context.own_address;
  std::string& own_address6_ = out_.context.own_address6;
};

}  // namespace

step rule_for(const std::string& subnet) {
  const auto what = " pref " + std::to_string(rule_priority) + " to " + subnet +
                    " lookup main protocol " + std::to_string(route_protocol);
  return {.make = "rule add" + what,
          .remove = "rule del" + what,
          .by_ipv6 = subnet.find(':') != std::string::npos};
}

std::string vm_context::route(const std::string& address, const std::string& next_hop) const {
  const auto& own = address.find(':') == std::string::npos ? own_address : own_address6;
  return "route replace " + address + next_hop + " src " + own + " proto " +
         std::to_string(route_protocol);
}

ruleset plan::routed_rules() const {
  ruleset out{.text = filter, .sets = {}};
  for (const auto& side : policies) add_sets(side.sets, out);
  return out;
}

ruleset plan::bridge_rules() const {
  ruleset out{.text = bridge_filter, .sets = {}};
  add_sets(bridge_sets, out);
  return out;
}

plan layout_for(const desired_state& all, const host& here) {
  if (!all.nodes) return {};
  return layout_builder{all, here}.run();
}

bool has_handover(const state::host_view& before, const state::host_view& now) {
  if (!before.nodes || !now.nodes) return false;
  bool found = false;
  state::vm_tree::compare(before.vms, now.vms, [&](const auto* was, const auto* is) {
    found = was != nullptr && is != nullptr && may_be_handed_over(*was->vm) &&
            is->vm->node() == was->vm->move_to();
    return !found;
  });
  return found;
}

}  // namespace blixard::network
