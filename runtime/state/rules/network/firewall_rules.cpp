#include "runtime/state/rules/network/firewall_rules.hpp"

#include <algorithm>
#include <array>

#include "messages/domain/error_details.hpp"
#include "messages/domain/labels.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/networks.hpp"
#include "runtime/base/text/ipv6.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/network_status.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/cluster/command_events.hpp"
#include "runtime/state/rules/cluster/revisions.hpp"
#include "runtime/state/rules/network/networks.hpp"
#include "runtime/state/rules/network/reach.hpp"
#include "runtime/state/rules/network/services.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/tables/dry_run.hpp"
#include "runtime/state/tables/namesakes.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

constexpr std::size_t rules_max = 1000;
constexpr int rule_list_items_max = 16;  // limit for each list of labels or port ranges
// Values of pb::Rule.protocol.
constexpr std::string_view any = "any";
constexpr std::array protocols{any, tcp, udp, icmp};

const rule_table& rules_in(const machine::tables& t) { return std::get<rule_table>(t.all); }

bool is_valid_peer_range(const command_context& w, const std::string& text) {
  return parse_subnet(text) ||
         (w.level() >= lans_level && (text == any_address || parse_prefix(text)));
}

bool is_valid_rule(const command_context& w, const pb::Rule& r, pb::Answer& answer) {
  const auto reject = [&](std::string message, std::string hint = {}) {
    refuse(answer, errc::invalid_argument, std::move(message), std::move(hint));
    return false;
  };
  for (const auto* name : {&r.name(), &r.to_tenant(), &r.from_tenant()})
    if (!is_dns_label(*name)) return reject(quote(*name) + name_rule);
  const auto network = network_or_bridge(w.tables, r.network());
  if (!network || !visible_network(w.tables.caller_permissions, *network))
    return reject("there is no network " + quote(r.network()), "see `network list`");
  if (w.level() >= lans_level && !has_firewall(*network))
    return reject(
        "network " + quote(r.network()) + " is a bridge to your LAN whose firewall is off",
        parse_bridge_network(r.network())
            ? "use a network with --bridge and --firewall on: see `help network create`"
            : "an admin can turn it on: `network set " + r.network() + " --firewall on`");
  if (w.level() < lans_level && is_lan(*network))
    return reject("network " + quote(r.network()) +
                      w.worded(" is a bridge to your LAN, where rules do not apply",
                               " is a LAN of yours, on which no rules hold"),
                  w.worded("rules apply to networks whose addresses the cluster assigns",
                           "they are for networks with addresses of the cluster's"));
  if (r.to_size() > rule_list_items_max || r.from_size() > rule_list_items_max ||
      r.ports_size() > rule_list_items_max)
    return reject("a rule has at most " + std::to_string(rule_list_items_max) +
                  " labels, and as many ports");
  if (!r.from_addresses().empty() && !is_valid_peer_range(w, r.from_addresses()))
    return reject(quote(r.from_addresses()) +
                      w.worded(" is not an address range", " is no range of addresses"),
                  "such as 192.168.0.0/16");
  if (!r.from_addresses().empty() && !r.from().empty())
    return reject(w.worded("the source of a rule is either VMs or an address range, not both",
                           "a rule is about VMs or about addresses, not both"));
  if (std::ranges::find(protocols, r.protocol()) == protocols.end())
    return reject("protocol " + quote(r.protocol()) +
                  w.worded(" must be tcp, udp, icmp or any", " is none of tcp, udp, icmp and any"));
  if (!r.ports().empty() && r.protocol() != tcp && r.protocol() != udp)
    return reject("only tcp and udp have ports");
  for (const auto& p : r.ports())
    if (p.first() == 0 || p.last() > 65535 || p.last() < p.first())
      return reject(w.worded("ports are 1 to 65535, and a range begins with the lower one",
                             "ports are 1 to 65535, and go up"));
  return true;
}

/// Checks for parts of the rule that can never have an effect.
bool can_take_effect(const command_context& w, const pb::Rule& r, pb::Answer& answer) {
  const auto reject = [&](std::string message, std::string hint) {
    refuse(answer, errc::invalid_argument, std::move(message), std::move(hint));
    return false;
  };
  if (w.level() >= host_protection_level && r.host_access() &&
      (!r.outbound() || r.deny() || r.from_addresses().empty()))
    return reject("--host-access is for an outbound rule that allows traffic to addresses",
                  "add --outbound, and omit --deny, --to and --to-tenant");
  if (!r.from_addresses().empty() && r.from_tenant() != r.to_tenant())
    return reject("the source of a rule is either a tenant's VMs or an address range, not both",
                  "omit --from-tenant or --from-address");
  for (const auto* labels : {&r.to(), &r.from()})
    for (const auto& l : *labels)
      if (std::ranges::find(*labels, l.key(), &pb::LabelMatch::key)->value() != l.value())
        return reject("a VM must have all of a rule's labels, but label " + quote(l.key()) +
                          " can have only one value",
                      "create one rule for each value");
  return true;
}

/// Returns true if `outer` matches all protocols and ports that `inner` matches.
bool covers_ports(const pb::Rule& outer, const pb::Rule& inner) {
  const auto has_ports = [&](const pb::PortRange& p) {
    return std::ranges::any_of(outer.ports(), [&](const pb::PortRange& o) {
      return o.first() <= p.first() && p.last() <= o.last();
    });
  };
  return (outer.protocol() == any || outer.protocol() == inner.protocol()) &&
         (outer.ports().empty() ||
          (!inner.ports().empty() && std::ranges::all_of(inner.ports(), has_ports)));
}

/// Returns true if all traffic that `inner` matches is also matched by `outer`.
bool covers(const pb::Rule& outer, const pb::Rule& inner) {
  const auto has_all = [](const auto& have, const auto& wanted) {
    return std::ranges::all_of(wanted, [&](const pb::LabelMatch& w) {
      return std::ranges::any_of(
          have, [&](const auto& l) { return l.key() == w.key() && l.value() == w.value(); });
    });
  };
  if (outer.outbound() != inner.outbound() || outer.to_tenant() != inner.to_tenant() ||
      !has_all(inner.to(), outer.to()) ||
      (!outer.network().empty() && outer.network() != inner.network()) ||
      !covers_ports(outer, inner))
    return false;
  if (outer.from_addresses().empty())
    return inner.from_addresses().empty() && outer.from_tenant() == inner.from_tenant() &&
           has_all(inner.from(), outer.from());
  return std::ranges::all_of(std::array{false, true}, [&](bool is_6) {
    const auto outer_range = peer_prefix(outer, {}, is_6);
    const auto inner_range = peer_prefix(inner, {}, is_6);
    if (inner.from_addresses().empty()) return outer_range && prefix_length(*outer_range) == 0;
    return !inner_range || (outer_range && outer_range->has(*inner_range));
  });
}

/// Returns false if no VM of the tenant passes the test. Of many VMs, it assumes that one does.
template <class Test>
bool has_matching_vm(const fleet& all, const std::string& tenant, const Test& matches) {
  constexpr int checked_max = 1000;
  int checked = 0;
  bool found = false;
  all.names().for_each_from(vm_name{tenant, {}}, [&](const vm_ptr& vm) {
    if (vm->spec().tenant() != tenant) return false;
    found = ++checked > checked_max ||
            std::ranges::any_of(vm->nics(), [&](const pb::Nic& nic) { return matches(*vm, nic); });
    return !found;
  });
  return found;
}

std::unique_ptr<listing> list_rules(const machine::tables& t, const pb::Query& query,
                                    const list_options& options) {
  return std::make_unique<named_listing<rule_table, pb::RuleItems>>(
      pb::Answer::kRulesFieldNumber, rules_in(t), query.rule_list().limit(),
      after_all_namesakes(query.rule_list().after()),
      [caller = options.caller_permissions, rules = rules_in(t),
       networks = std::get<network_table>(t.all)](const auto& i) {
        if (!caller.sees(i.message->to_tenant())) return std::string{};
        pb::Rule shown = *i.message;
        shown.set_warning(warning_for(shown, rules, networks));
        return shown.SerializeAsString();
      });
}

void create_rule(const command_context& w, const pb::Rule& wanted, pb::Answer& answer) {
  pb::Rule rule = wanted;
  rule.set_to_tenant(std::string{tenant_or_default(wanted.to_tenant())});
  if (rule.from_tenant().empty()) rule.set_from_tenant(rule.to_tenant());
  if (rule.protocol().empty()) rule.set_protocol(std::string{rule.ports().empty() ? any : tcp});
  if (!is_valid_rule(w, rule, answer)) return;
  if (w.level() >= network_checks_level && !can_take_effect(w, rule, answer)) return;
  // Earlier releases accepted inbound rules on any cluster.
  if (w.level() >= lans_level && rule.outbound() && !check_enforceable(w, false, answer)) return;
  auto& table = std::get<rule_table>(w.tables.all);
  const auto* old = find_rule(w.tables, rule.to_tenant(), rule.name());
  // With the rule's revision, the command replaces it, so that there is no moment without the rule.
  const bool replaces = old != nullptr && w.level() >= stacks_level &&
                        w.tables.scratch.has_if_revision() &&
                        w.tables.caller_permissions.changes(old->to_tenant());
  if (old != nullptr && !replaces)
    return refuse(answer, errc::already_exists, rule_label(rule.name()) + " exists",
                  "delete it first, or choose another name", {.names = {rule.name()}});
  if (!replaces && table.items().size() >= rules_max)
    return refuse(answer, errc::quota_exceeded,
                  "the cluster has " + std::to_string(rules_max) + " rules, its limit");
  if (!w.tables.has_capacity(rule.ByteSizeLong(), answer)) return;
  rule.set_created_ms(w.time_ms);
  if (replaces) {
    *rule.mutable_meta() = old->meta();
    table.erase(key_of_rule(*old));  // below tenant_names_level, its tenant may differ
  }
  record_change(w, rule);
  *answer.mutable_rules()->add_items() = rule;
  table.put(std::move(rule));
}

void remove_rule(const command_context& w, const std::string& /*name*/, pb::Answer& answer) {
  const auto rule = rule_to_delete(w.tables, w.tables.scratch, w.tables.caller_permissions);
  if (!rule) return set_error(answer, rule.error());
  emit_deletion_event(w);
  std::get<rule_table>(w.tables.all).erase(key_of_rule(**rule));
  answer.mutable_done();
}

/// A rule sees a connection after its port has been translated.
std::string warning_about_published_ports(const machine::tables& t, const pb::Rule& rule) {
  std::string out;
  if (rule.outbound() || rule.ports().empty()) return out;
  const auto check = [&](std::uint32_t host, std::uint32_t guest, bool is_udp) {
    const auto protocol = is_udp ? udp : tcp;
    if (matches_port(rule, protocol, host) && !matches_port(rule, protocol, guest))
      out = "it has no effect on the published port " + std::to_string(host) +
            ": rules match the guest's own port, which is " + std::to_string(guest);
  };
  const auto& services = std::get<service_table>(t.all).items();
  (void)has_matching_vm(t.vms_and_nodes, rule.to_tenant(),
                        [&](const pb::Vm& vm, const pb::Nic& nic) {
                          if (!is_protected(rule, vm, nic)) return false;
                          for (const auto& port : vm.spec().publish())
                            check(port.host(), port.guest(), port.udp());
                          for (const auto& port : vm.spec().ports())
                            check(port.host(), port.guest(), false);
                          services.for_each([&](const service_table::item& i) {
                            if (!is_selected(*i.message, vm)) return;
                            for (const auto& port : i.message->ports())
                              check(port.host(), port.guest(), port.udp());
                          });
                          return !out.empty();
                        });
  return out;
}

/// Returns why the rule misses some of the VMs that exist, or an empty string.
std::string warning_about_lans(const machine::tables& t, const permissions& caller,
                               const pb::Rule& rule) {
  std::string unfiltered;
  const auto& all = t.vms_and_nodes;
  bool protects_lan_vms = false;
  (void)has_matching_vm(all, rule.to_tenant(), [&](const pb::Vm& vm, const pb::Nic& nic) {
    if (!is_on_lan(nic) || !is_protected(rule, vm, nic)) return false;
    const auto network = network_or_bridge(t, nic.network());
    if (network && !has_firewall(*network)) unfiltered = nic.network();
    protects_lan_vms = true;
    return !unfiltered.empty();
  });
  if (!unfiltered.empty())
    return "it has no effect on " + network_label(unfiltered) + ", whose firewall is off";
  std::string translated;
  if (protects_lan_vms && !rule.deny() && !rule.outbound() && caller.sees(rule.from_tenant()))
    (void)has_matching_vm(all, rule.from_tenant(), [&](const pb::Vm& vm, const pb::Nic& nic) {
      const auto network = is_peer(rule, vm, nic) ? network_of(t, nic.network()) : std::nullopt;
      if (network && has_nat(*network)) translated = nic.network();
      return !translated.empty();
    });
  if (translated.empty()) return {};
  return "it has no effect on traffic from " + network_label(translated) +
         " to a LAN, where it has a host's address: allow the hosts with --from-address";
}

}  // namespace

std::string rule_label(std::string_view name) { return "rule " + quote(name); }

bool is_protected(const pb::Rule& rule, const pb::Vm& vm, const pb::Nic& nic) {
  return vm.spec().tenant() == rule.to_tenant() &&
         (rule.network().empty() || rule.network() == nic.network()) &&
         satisfies(vm.spec().labels(), rule.to());
}

bool is_peer(const pb::Rule& rule, const pb::Vm& vm, const pb::Nic& nic) {
  return rule.from_addresses().empty() && vm.spec().tenant() == rule.from_tenant() &&
         (rule.network().empty() || rule.network() == nic.network()) &&
         satisfies(vm.spec().labels(), rule.from());
}

std::optional<ip_range> peer_prefix(const pb::Rule& rule, std::string_view range6, bool is_6) {
  const auto& text = rule.from_addresses();
  const auto everything = prefix_around({is_6, 0}, 0);
  if (text == any_address) return everything;
  const auto prefix = parse_prefix(text);
  if (!prefix || prefix->is_6() == is_6) return prefix;
  const auto four = is_6 && rule.deny() ? parse_subnet(text) : std::nullopt;
  if (!four) return std::nullopt;
  return prefix_of(*four) == 0 ? everything : parse_prefix(ipv6_for(range6, *four));
}

bool rules_admit(const rule_table::tree& rules, const vm_nic& from, const vm_nic& to,
                 std::string_view range6) {
  return std::ranges::any_of(std::array{false, true}, [&](bool is_6) {
    const auto address = parse_ip(address_of(from.nic, is_6));
    if (!address) return false;
    std::vector<const pb::Rule*> allowing, denying;
    for (const auto& i : rules) {
      const auto& rule = *i.message;
      if (rule.outbound() || !is_protected(rule, to.vm, to.nic)) continue;
      const auto prefix = peer_prefix(rule, range6, is_6);
      if (prefix ? prefix->has(*address) : is_peer(rule, from.vm, from.nic))
        (rule.deny() ? denying : allowing).push_back(&rule);
    }
    return std::ranges::any_of(allowing, [&](const pb::Rule* allow) {
      return std::ranges::none_of(denying, [&](auto* deny) { return covers_ports(*deny, *allow); });
    });
  });
}

bool check_enforceable(const command_context& w, bool on_bridges, pb::Answer& answer) {
  bool can_enforce = true;
  const auto reject = [&](std::string why, std::string hint) {
    can_enforce = false;
    refuse(answer, errc::unsupported, std::move(why), std::move(hint));
  };
  w.vms_and_nodes.inventory().nodes.for_each([&](const node_usage& n) {
    const auto& node = *n.info;
    if (!can_enforce || !is_healthy(node)) return;
    if (node.network() == user_mode_network)
      reject(
          "node " + to_string(n.id) + " runs with --network nat, which has no firewall or services",
          "start the node without that setting, as root or from the Debian package");
    else if (on_bridges && node.has_lans() && !node.lans().has_bridge_firewall() &&
             reach_of(node).who != pb::Node::REACH_NONE)
      reject("the kernel of node " + to_string(n.id) +
                 " cannot track connections on bridges: it lacks the module nf_conntrack_bridge",
             "boot a kernel that has the module, such as Debian's");
  });
  return can_enforce;
}

bool matches_port(const pb::Rule& rule, std::string_view protocol, std::uint32_t port) {
  if (rule.protocol() != any && rule.protocol() != protocol) return false;
  return rule.ports().empty() || std::ranges::any_of(rule.ports(), [&](const pb::PortRange& p) {
           return p.first() <= port && port <= p.last();
         });
}

const pb::Rule* find_rule(const machine::tables& t, std::string_view tenant,
                          std::string_view name) {
  if (t.level() >= tenant_names_level)
    return rules_in(t).find(key_in_tenant(tenant_or_default(tenant), name));
  const auto all = namesakes_in(rules_in(t), name, [](const pb::Rule&) { return true; });
  return all.empty() ? nullptr : all[0];
}

tl::expected<const pb::Rule*, error> rule_to_delete(const machine::tables& t, const pb::Command& c,
                                                    const permissions& caller) {
  const bool has_tenant = t.level() >= tenant_names_level && !c.tenant().empty();
  const auto found = namesakes_in(rules_in(t), c.rule_delete(), [&](const pb::Rule& rule) {
    return caller.sees(rule.to_tenant()) && (!has_tenant || rule.to_tenant() == c.tenant());
  });
  const auto label = rule_label(c.rule_delete());
  if (found.empty())
    return tl::unexpected(make_error(errc::not_found, "there is no " + label, "see `rule list`"));
  return one_of_namesakes(found, label,
                          [](const pb::Rule& rule) { return std::string_view{rule.to_tenant()}; });
}

std::vector<const pb::Rule*> rules_of_network(const machine::tables& t, std::string_view network) {
  std::vector<const pb::Rule*> out;
  rules_in(t).items().for_each([&](const rule_table::item& i) {
    if (i.message->network() == network) out.push_back(i.message.get());
  });
  return out;
}

std::string warning_for(const pb::Rule& r, const rule_table& rules, const network_table& networks) {
  const auto* stored = networks.find(r.network());
  if (!r.network().empty() && r.network() != default_network && stored == nullptr)
    return "network " + quote(r.network()) + " was deleted";
  const auto& network = stored != nullptr ? *stored : pb::Network::default_instance();
  if (!has_firewall(network)) return "the firewall of " + network_label(r.network()) + " is off";
  if (r.deny()) return {};
  if (!r.network().empty() && r.from_addresses().empty() && r.from_tenant() == r.to_tenant() &&
      policy_of(network, r.outbound()) != pb::TRAFFIC_DENY)
    return "VMs of one tenant on one network reach each other without a rule";
  std::string out;
  rules.items().for_each([&](const rule_table::item& i) {
    if (out.empty() && i.message->deny() && covers(*i.message, r))
      out = rule_label(i.message->name()) + " denies all of this traffic";
  });
  return out;
}

void show_rule_warning(const machine::tables& t, const permissions& caller, pb::Rule& rule) {
  rule.set_warning(warning_for(rule, rules_in(t), std::get<network_table>(t.all)));
  if (!rule.warning().empty()) return;
  const std::string own = rule.outbound() ? "source" : "destination";
  const std::string peer = rule.outbound() ? "destination" : "source";
  const auto protects = [&](const auto& vm, const auto& nic) {
    return is_protected(rule, vm, nic);
  };
  const auto has_as_peer = [&](const auto& vm, const auto& nic) { return is_peer(rule, vm, nic); };
  if (!has_matching_vm(t.vms_and_nodes, rule.to_tenant(), protects))
    rule.set_warning("no VM matches its " + own + " yet");
  else if (rule.from_addresses().empty() && caller.sees(rule.from_tenant()) &&
           !has_matching_vm(t.vms_and_nodes, rule.from_tenant(), has_as_peer))
    rule.set_warning("no VM matches its " + peer + " yet");
  else
    rule.set_warning(warning_about_lans(t, caller, rule));
  if (rule.warning().empty()) rule.set_warning(warning_about_published_ports(t, rule));
}

void clear_unchecked_host_access(machine::tables& t) {
  auto& table = std::get<rule_table>(t.all);
  for (const auto before = table.items(); const auto& i : before) {
    if (!i.message->host_access()) continue;
    auto rule = *i.message;
    rule.clear_host_access();
    table.put(std::move(rule));
  }
}

const rule_set& firewall_rules() {
  using c = pb::Command;
  using q = pb::Query;
  static const rule_set all{
      .commands = {{c::kRuleCreateFieldNumber, 1, proposer::client, size_check::asked,
                    replica_effect::none, data_flow::none, needs::rule_create,
                    run<&c::rule_create, create_rule>},
                   {c::kRuleDeleteFieldNumber, 1, proposer::client, size_check::not_needed,
                    replica_effect::none, data_flow::none, needs::rule_delete,
                    run<&c::rule_delete, remove_rule>}},
      .queries = {
          {.field = q::kVmReachFieldNumber,
           .needs = needs::vm_viewer,
           .answer = reply_filtered<&q::vm_reach, explain_reach>},
          {.field = q::kRuleListFieldNumber, .needs = needs::any_role, .list = list_rules}}};
  return all;
}

}  // namespace blixard::state
