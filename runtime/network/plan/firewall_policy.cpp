#include "runtime/network/plan/firewall_policy.hpp"

#include <netinet/in.h>

#include <algorithm>

#include "messages/domain/identity.hpp"
#include "messages/domain/vm_health.hpp"
#include "runtime/base/text/endpoint.hpp"
#include "runtime/base/text/hash_text.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/ipv6.hpp"
#include "runtime/guard/shared/tap.hpp"
#include "runtime/state/rules/cluster/firewall_rules.hpp"
#include "runtime/state/rules/cluster/networks.hpp"

namespace blixard::network {
namespace {

using labels = google::protobuf::RepeatedPtrField<pb::LabelMatch>;

class policy_builder {
 public:
  policy_builder(const desired_state& all, const host& here, bool ipv6) : all_(all), here_(here) {
    out_.is_6 = ipv6;
    out_.own_ports.insert(here.own_ports.begin(), here.own_ports.end());
    for (const auto& n : all.networks)
      if (n->name() == state::default_network) range6_ = n->subnet6();
  }

  firewall_policy run() {
    for (const auto& n : all_.networks) add_network(*n);
    all_.nodes->nodes.for_each([&](const state::node_usage& n) { add_host(*n.info); });
    collect_local_vms();
    for (const auto* rule : rules_) add_rule(*rule);
    all_.each_vm([this](const pb::Vm& vm) { add_vm(vm); });
    // Below network_checks_level, one VM can forward the port that another publishes.
    std::erase_if(out_.forwarded, [this](const auto& forwarded) {
      const auto published = out_.published.find(forwarded.first);
      return published != out_.published.end() && published->second.first != forwarded.second.first;
    });
    return std::move(out_);
  }

 private:
  /// The VMs that match one combination of tenant, network and labels.
  struct selector {
    pb::Rule target;  // only the target fields are set
    std::set<std::string>* members = nullptr;
  };

  void add_network(const pb::Network& n) {
    if (n.subnet().empty() || here_.unavailable_networks.contains(n.name())) return;
    const auto subnet = out_.is_6 ? ipv6_for(range6_, *parse_subnet(n.subnet())) : n.subnet();
    out_.inside.insert(subnet);
    if (!n.has_nat() || n.nat()) out_.natted.insert(subnet);
    const auto plan = state::address_plan::of(n);
    if (!out_.is_6) out_.gateways.insert(to_text(plan->gateway()));
    if (n.name() != state::default_network) return;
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

  /// Returns an empty string if the NIC has no address in this family, or its network is
  /// unavailable on this host.
  [[nodiscard]] std::string address_of(const pb::Vm& vm, const pb::Nic& nic) const {
    if (here_.unavailable_networks.contains(nic.network()) || (out_.is_6 && !has_ipv6(all_, vm)))
      return {};
    return out_.is_6 ? nic.address6() : nic.address();
  }

  /// Collects the addresses of the local VMs, and the rules that target them.
  void collect_local_vms() {
    std::vector<const pb::Rule*> others;
    all_.of<state::rule_table>().for_each(
        [&](const auto& i) { others.push_back(i.message.get()); });
    std::set<std::string> local_rules;
    all_.each_vm([&](const pb::Vm& vm) {
      if (node_id{vm.node()} != here_.self) return;
      for (const auto& nic : vm.nics()) {
        const auto address = address_of(vm, nic);
        if (address.empty()) continue;
        out_.slots[address] = vm::tap_name(generated_mac_of(nic));
        if (vm.nics_size() > 1)
          out_.sharing[vm.nics_size()].insert(vm::tap_name(generated_mac_of(nic)));
        out_.groups[address] = set_name_for(vm.spec().tenant(), nic.network(), {});
        std::erase_if(others, [&](const pb::Rule* rule) {
          return state::is_target(*rule, vm, nic) && local_rules.insert(rule->name()).second;
        });
      }
    });
    all_.of<state::rule_table>().for_each([&](const auto& i) {
      if (local_rules.contains(i.message->name())) rules_.push_back(i.message.get());
    });
  }

  /// Returns the name of the set for this selector. The name depends only on the selector, so
  /// adding a VM or a rule never renames other sets.
  std::string set_name_for(const std::string& tenant, const std::string& network,
                           const labels& wanted) {
    std::set<std::string> in_order;
    for (const auto& l : wanted) in_order.insert(l.key() + "=" + l.value());
    auto selector_text = tenant + "/" + network;
    for (const auto& one : in_order) selector_text += "/" + one;
    const auto [known, is_new] = names_.try_emplace(selector_text);
    if (!is_new) return known->second;
    const auto hash = hash_text(selector_text);
    auto name = "s" + hex_encode({reinterpret_cast<const char*>(&hash), sizeof hash});
    while (out_.sets.contains(name)) name += 'x';
    known->second = name;
    selector s{.target = {}, .members = &out_.sets[name]};
    s.target.set_to_tenant(tenant);
    s.target.set_network(network);
    *s.target.mutable_to() = wanted;
    selectors_[{tenant, in_order.empty() ? "" : *in_order.begin()}].push_back(std::move(s));
    return name;
  }

  /// Returns the rule's source range, which is always given as IPv4. For IPv6, a deny rule blocks
  /// the corresponding IPv6 addresses, and an allow rule has no effect.
  [[nodiscard]] std::string source_range(const pb::Rule& rule) const {
    const auto& range = rule.from_addresses();
    if (!out_.is_6 || range.empty()) return range;
    const auto subnet = rule.deny() ? parse_subnet(range) : std::nullopt;
    if (!subnet) return {};
    return prefix_of(*subnet) == 0 ? "::/0" : ipv6_for(range6_, *subnet);
  }

  void add_rule(const pb::Rule& rule) {
    const auto range = source_range(rule);
    if (range.empty() && !rule.from_addresses().empty()) return;
    policy_rule w{.from = range.empty()
                              ? set_name_for(rule.from_tenant(), rule.network(), rule.from())
                              : range,
                  .is_range = !range.empty(),
                  .to = set_name_for(rule.to_tenant(), rule.network(), rule.to()),
                  .protocol = rule.protocol(),
                  .ports = {},
                  .is_deny = rule.deny()};
    for (const auto& p : rule.ports()) w.ports.emplace_back(p.first(), p.last());
    out_.rules.push_back(std::move(w));
  }

  void add_vm(const pb::Vm& vm) {
    for (const auto& nic : vm.nics())
      if (const auto address = address_of(vm, nic); !address.empty()) add_to_sets(vm, nic, address);
    const auto address = vm.nics().empty() ? std::string{} : address_of(vm, vm.nics(0));
    if (address.empty()) return;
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

  void add_to_sets(const pb::Vm& vm, const pb::Nic& nic, const std::string& address) {
    const auto add_to_matching = [&](const std::string& label) {
      const auto found = selectors_.find({vm.spec().tenant(), label});
      if (found == selectors_.end()) return;
      for (const auto& s : found->second)
        if (state::is_target(s.target, vm, nic)) s.members->insert(address);
    };
    add_to_matching("");
    for (const auto& l : vm.spec().labels()) add_to_matching(l.key() + "=" + l.value());
  }

  const desired_state& all_;
  const host& here_;
  std::string range6_;  // the cluster's IPv6 range
  std::vector<const pb::Rule*> rules_;
  std::map<std::string, std::string> names_;  // selector text -> set name
  /// Keyed by tenant and the selector's first label.
  std::map<std::pair<std::string, std::string>, std::vector<selector>> selectors_;
  firewall_policy out_;
};

std::string policy_address_text(const std::string& address) {
  if (address.size() == sizeof(ipv4)) {
    ipv4 out = 0;
    for (const char c : address) out = out << 8U | static_cast<std::uint8_t>(c);
    return to_text(out);
  }
  ipv6 out{};
  std::copy_n(address.begin(), std::min(address.size(), out.size()), out.begin());
  return to_text(out);
}

std::string address_bytes(std::string_view text) {
  std::string out;
  if (const auto four = parse_ipv4(text))
    for (unsigned shift = 32; shift != 0; shift -= 8)
      out.push_back(static_cast<char>(*four >> (shift - 8)));
  else if (const auto six = parse_ipv6(text))
    out.assign(six->begin(), six->end());
  return out;
}

bool is_protocol(const policy_rule& w, const flow& f) {
  if (w.protocol == "tcp") return f.protocol == IPPROTO_TCP;
  if (w.protocol == "udp") return f.protocol == IPPROTO_UDP;
  if (w.protocol == "icmp") return f.protocol == IPPROTO_ICMP || f.protocol == IPPROTO_ICMPV6;
  return true;
}

}  // namespace

firewall_policy firewall_policy_of(const desired_state& all, const host& here, bool ipv6) {
  return policy_builder{all, here, ipv6}.run();
}

// ---------------------------------------------------------------- flow_checker

flow_checker::flow_checker(const firewall_policy& by, std::set<std::string> own)
    : policy_(by), host_addresses_(std::move(own)) {
  for (const auto& one : by.inside) inside_.push_back(parse(one));
  for (const auto& one : by.natted) natted_.push_back(parse(one));
  for (const auto& w : by.rules) sources_.push_back(w.is_range ? parse(w.from) : range{});
}

flow_checker::range flow_checker::parse(const std::string& text) {
  const auto slash = text.find('/');
  range out{.first = address_bytes(text.substr(0, slash)), .bits = 0};
  out.bits = slash == std::string::npos ? static_cast<unsigned>(out.first.size()) * 8
                                        : static_cast<unsigned>(std::stoul(text.substr(slash + 1)));
  return out;
}

bool flow_checker::range::has(const std::string& address) const noexcept {
  if (address.size() != first.size()) return false;
  const auto full_bytes = bits / 8;
  const auto rest = 8 - bits % 8;
  return address.compare(0, full_bytes, first, 0, full_bytes) == 0 &&
         (rest == 8 || static_cast<std::uint8_t>(address[full_bytes]) >> rest ==
                           static_cast<std::uint8_t>(first[full_bytes]) >> rest);
}

bool flow_checker::is_in(const std::vector<range>& all, const std::string& address) noexcept {
  return std::ranges::any_of(all, [&](const range& r) { return r.has(address); });
}

bool flow_checker::is_host_address(const std::string& address) const {
  return host_addresses_.contains(address) ||
         (address.size() == sizeof(ipv4) && address[0] == '\x7f');
}

/// Returns the VM endpoint to which the flow's destination port is mapped, or null if there is
/// none.
const address_port* flow_checker::mapping_of(const flow& f) const {
  const bool udp = f.protocol == IPPROTO_UDP;
  const bool is_for_gateway = policy_.gateways.contains(policy_address_text(f.to)) &&
                              is_in(inside_, f.from) && (f.to_port == 53 || f.to_port == 67);
  if (!is_host_address(f.to) || !(udp || f.protocol == IPPROTO_TCP) || is_for_gateway ||
      (!udp && policy_.own_ports.contains(f.to_port)))
    return nullptr;
  const host_port port{f.to_port, udp};
  if (f.to == address_bytes("127.0.0.1"))
    if (const auto it = policy_.forwarded.find(port); it != policy_.forwarded.end())
      return &it->second;
  const auto it = policy_.published.find(port);
  return it == policy_.published.end() ? nullptr : &it->second;
}

bool flow_checker::is_valid(const flow& f) const {
  const bool is_6 = f.from.size() != sizeof(ipv4);
  if (is_6 != policy_.is_6) return true;
  const bool ends_inside = is_in(inside_, f.reply_from);
  const auto* const where = mapping_of(f);
  // An established TCP connection stays with the VM on which it started.
  const bool may_stay = f.is_dnat() && f.protocol == IPPROTO_TCP;
  if (where != nullptr && !may_stay &&
      address_port{policy_address_text(f.reply_from), f.reply_from_port} != *where)
    return false;
  if (where == nullptr && f.is_dnat() && is_host_address(f.to) && ends_inside && !may_stay)
    return false;
  if (is_host_address(f.from) || is_host_address(f.reply_from)) return true;
  const auto to = policy_address_text(f.reply_from);
  const auto slot = policy_.groups.find(to);
  // Without source NAT to the host's address, replies would take another path or be lost.
  const bool needs_address =
      ends_inside ? f.is_dnat() && (slot == policy_.groups.end() || is_in(inside_, f.from))
                  : is_in(natted_, f.from);
  if (needs_address && f.reply_to == f.from) return false;
  return slot == policy_.groups.end() || is_allowed(f, to);
}

bool flow_checker::has_left(const flow& f, const std::set<std::string>& addresses) const {
  if ((f.from.size() != sizeof(ipv4)) != policy_.is_6 || f.is_dnat()) return false;
  const auto has_no_local_end = [&](const std::string& one, const std::string& other) {
    return addresses.contains(policy_address_text(one)) && !is_host_address(other) &&
           !policy_.slots.contains(policy_address_text(other));
  };
  return has_no_local_end(f.from, f.to) || has_no_local_end(f.to, f.from);
}

/// Mirrors the `to_guest` chain.
bool flow_checker::is_allowed(const flow& f, const std::string& to) const {
  bool is_open = false;
  const auto from = policy_address_text(f.from);
  for (std::size_t i = 0; i < policy_.rules.size(); ++i) {
    const auto& w = policy_.rules[i];
    const auto is_from =
        w.is_range ? sources_[i].has(f.from) : policy_.sets.at(w.from).contains(from);
    if (!is_from || !matches_target(w, f, to)) continue;
    if (w.is_deny) return false;
    is_open = true;
  }
  return is_open || f.is_dnat() || policy_.nodes.contains(from) ||
         policy_.sets.at(policy_.groups.at(to)).contains(from);
}

bool flow_checker::matches_target(const policy_rule& w, const flow& f,
                                  const std::string& to) const {
  const auto has = [&](const auto& ports) {
    return ports.first <= f.reply_from_port && f.reply_from_port <= ports.second;
  };
  return policy_.sets.at(w.to).contains(to) && is_protocol(w, f) &&
         (w.ports.empty() || std::ranges::any_of(w.ports, has));
}

}  // namespace blixard::network
